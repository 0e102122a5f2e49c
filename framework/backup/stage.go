package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Storage cannot replace an object atomically, so a restore deletes the object and then imports it. To survive a crash between the two
// steps, the restore stages its exports in a file in storage and records which object it is about to replace.
const (
	stagedFile = "exports"
	intentKey  = "replacing"
)

const (
	retryPause  = time.Second      // between attempts to finish an interrupted replacement
	cleanupTime = 30 * time.Second // limits the cleanup after a restore
)

// span is the position of an export in the staged file, in bytes.
type span struct {
	Offset, Size int64
}

// intent holds the information needed to import one staged object.
type intent struct {
	sources.Restoration
	Export span
}

// counter counts the bytes that are written to it.
type counter struct {
	to   io.Writer
	size int64
	err  error
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.to.Write(b)
	c.size += int64(n)
	c.err = cmp.Or(c.err, err)
	return n, err
}

// stage stores the output of write as the staged file. If write fails, nothing is stored.
func (m *Manager) stage(ctx context.Context, write func(io.Writer) error) error {
	r, w := io.Pipe()
	var upload storage.Upload
	stored := make(chan error, 1)
	go func() {
		var err error
		upload, err = m.Store.WriteFile(ctx, m.Staging.Object(), r)
		_ = r.CloseWithError(err) // unblocks the writer
		stored <- err
	}()
	buffered := bufio.NewWriterSize(w, bufferSize)
	err := write(buffered)
	if err == nil {
		err = buffered.Flush()
	}
	_ = w.CloseWithError(err) // never fails
	if err := cmp.Or(err, <-stored); err != nil {
		return err
	}
	if err := m.Staging.SetFile(ctx, stagedFile, &upload); err != nil {
		_ = m.Store.DropUpload(ctx, m.Staging.Object(), upload.ID) // otherwise the upload expires
		return err
	}
	return nil
}

// readStaged calls use with one export from the staged file.
func (m *Manager) readStaged(ctx context.Context, at span, use func(io.Reader) error) error {
	_, r, err := m.Store.ReadFile(ctx, m.Staging.Object(), stagedFile, at.Offset)
	if err != nil {
		return err
	}
	defer r.Close() //nolint:errcheck // read-only
	return use(bufio.NewReaderSize(io.LimitReader(r, at.Size), int(min(at.Size, bufferSize))))
}

// importStaged imports one object from the staged file.
func (m *Manager) importStaged(ctx context.Context, in intent) (done sources.Imported, err error) {
	err = m.readStaged(ctx, in.Export, func(r io.Reader) (err error) {
		done, err = m.Sources.Restore(ctx, m.Store, in.Restoration, r)
		return err
	})
	return done, err
}

// setIntent records the object that is about to be replaced. A nil intent clears the record.
func (m *Manager) setIntent(ctx context.Context, in *intent) (err error) {
	var record json.RawMessage
	if in != nil {
		if record, err = json.Marshal(in); err != nil {
			return err
		}
	}
	return m.Staging.Update(ctx, func(map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		return map[string]json.RawMessage{intentKey: record}, nil
	})
}

// Start starts the background task that finishes replacing an object after a crash or a storage failure. The task ends when ctx is
// done or Close is called.
func (m *Manager) Start(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { m.recoverLoop(ctx) })
	m.stop = func() {
		cancel()
		running.Wait()
	}
}

// Close stops the background task and waits for it to exit.
func (m *Manager) Close() { m.stop() }

func (m *Manager) recoverLoop(ctx context.Context) {
	for logged := false; ctx.Err() == nil; {
		m.staging.Lock()
		err := m.settle(ctx)
		m.staging.Unlock()
		if err != nil {
			if !logged && ctx.Err() == nil {
				m.Log.Warn("cleanup after an interrupted restore failed; retrying", "error", err)
			}
			logged = true
			timeutil.Sleep(ctx, retryPause)
			continue
		}
		logged = false
		select {
		case <-ctx.Done():
		case <-m.unsettled:
		}
	}
}

// settle cleans up after an interrupted restore. If the restore deleted an object without importing its replacement, settle imports the
// replacement. It then discards the staged file. It never deletes an existing object, which may have changed since the interruption. The
// caller holds m.staging.
func (m *Manager) settle(ctx context.Context) error {
	err := m.Staging.Load(ctx)
	if err != nil {
		return err
	}
	if record := m.Staging.Records()[intentKey]; record != nil {
		if err := m.change(func() error { return m.finishReplacing(ctx, record) }); err != nil {
			return err
		}
	}
	staged, err := m.Store.Files(ctx, storage.FilesQuery{Object: m.Staging.Object(), Limit: 1})
	if err != nil || len(staged) == 0 {
		return err
	}
	return m.Staging.SetFile(ctx, stagedFile, nil)
}

// finishReplacing imports the object named in an intent record. It returns an error only if a later attempt may succeed, and logs any other
// failure.
func (m *Manager) finishReplacing(ctx context.Context, record json.RawMessage) error {
	const advice = `run "station backup restore" again to restore the remaining objects`
	var in intent
	err := json.Unmarshal(record, &in)
	if err == nil {
		in.Replace = false
		_, err = m.importStaged(ctx, in)
	}
	switch {
	case transient(err), ctx.Err() != nil:
		return err
	case err == nil:
		m.Log.Warn("finished restoring an object after an interruption", "object", in.Object, "what_to_do", advice)
	case errs.From(err).CodeOf() == "object_exists": // not deleted yet, or already imported
		m.Log.Warn("a restore was interrupted", "object", in.Object, "what_to_do", advice)
	default:
		m.Log.Error("cannot finish restoring an object after an interruption", "object", in.Object, "error", err, "what_to_do", advice)
	}
	return nil
}
