package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Storage cannot replace an object atomically, so a restore deletes the object and then imports it. To survive a crash between the two
// steps, the restore stages its exports in a file in storage and records which object it is about to replace.
const (
	stagedFile = "exports"
	intentKey  = "replacing"
)

const (
	retryPause    = time.Second // between attempts to finish an interrupted replacement; doubles
	maxRetryPause = 30 * time.Second
	cleanupTime   = 30 * time.Second // limits the cleanup after a restore
)

// span is the position of an export in the staged file, in bytes.
type span struct {
	Offset, Size int64
}

// intent holds the information needed to import one staged object.
type intent struct {
	sources.Restoration
	Export span
	Room   int64     // disk space that the import needs, in bytes
	Time   time.Time // when the replacement started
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

// stage prepares the restore and stores the staged file. If the restore is refused, nothing is stored.
func (r *restore) stage(ctx context.Context, from io.Reader) error {
	content, w := io.Pipe()
	var upload storage.Upload
	stored := make(chan error, 1)
	go func() {
		var err error
		upload, err = r.Store.WriteFile(ctx, r.Staging.Object(), content)
		_ = content.CloseWithError(err) // unblocks the writer
		stored <- err
	}()
	buffered := bufio.NewWriterSize(w, bufferSize)
	err := r.prepare(ctx, from, buffered)
	if err == nil {
		err = buffered.Flush()
	}
	_ = w.CloseWithError(err) // never fails
	if err := cmp.Or(err, <-stored); err != nil {
		return err
	}
	err = r.checkRoom(ctx)
	if err == nil {
		err = r.Staging.SetFile(ctx, stagedFile, &upload)
	}
	if err != nil {
		_ = r.Store.DropUpload(context.WithoutCancel(ctx), r.Staging.Object(), upload.ID) // otherwise the upload expires
	}
	return err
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
		done, err = m.Sources.Archives.Restore(ctx, m.Store, in.Restoration, r)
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
// done or stop is called.
func (m *Manager) Start(ctx context.Context) (stop func()) {
	_ = m.Staging.Load(ctx) // the first backup must see the intent record; recoverLoop retries and logs a failure
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { m.recoverLoop(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (m *Manager) recoverLoop(ctx context.Context) {
	for pause := retryPause; ctx.Err() == nil; {
		m.staging.Lock()
		err := m.settle(ctx)
		m.staging.Unlock()
		if err != nil {
			if pause == retryPause && ctx.Err() == nil {
				m.Log.Warn("cleanup after an interrupted restore failed; retrying", "error", err)
			}
			timeutil.Sleep(ctx, pause)
			pause = min(2*pause, maxRetryPause)
			continue
		}
		pause = retryPause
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
	if !m.hasStaging() {
		return nil
	}
	err := m.Staging.Load(ctx)
	if err != nil {
		return err
	}
	if record := m.Staging.Records()[intentKey]; record != nil {
		err := m.finishReplacing(ctx, record)
		m.failure.Store(&err)
		if err != nil {
			return err
		}
	}
	staged, err := m.Store.Files(ctx, storage.FilesQuery{Object: m.Staging.Object(), Limit: 1})
	if err != nil || len(staged) == 0 {
		return err
	}
	return m.Staging.SetFile(ctx, stagedFile, nil)
}

// finishReplacing imports the object named in an intent record. It returns nil once the staged copy is no longer needed.
func (m *Manager) finishReplacing(ctx context.Context, record json.RawMessage) error {
	const advice = `run "station backup restore" again to restore the remaining objects`
	var in intent
	if err := json.Unmarshal(record, &in); err != nil {
		m.Log.Error("the record of an interrupted restore is damaged", "error", err, "what_to_do", advice)
		return nil
	}
	exists, err := m.Sources.Archives.Exists(ctx, in.Object)
	if err == nil && !exists {
		err = m.needRoom(ctx, in.Room) // otherwise each attempt would fill the disk
	}
	if err != nil {
		return err
	}
	in.Replace = false
	_, err = m.importStaged(ctx, in)
	if err == nil {
		m.Log.Warn("finished restoring an object after an interruption", "object", in.Object, "what_to_do", advice)
		return nil
	}
	if errs.From(err).CodeOf() != "object_exists" {
		return err
	}
	if err := m.checkNotRecreated(ctx, in); err != nil {
		return err
	}
	m.Log.Warn("a restore was interrupted", "object", in.Object, "what_to_do", advice) // not deleted yet, or already imported
	return nil
}

// checkNotRecreated returns errs.Conflict if a save or a deployment has created an empty object in place of the deleted one. Unlike the
// old and the restored object, such an object has no version from before the restore.
func (m *Manager) checkNotRecreated(ctx context.Context, in intent) error {
	recreated := false
	err := model.EachVersion(ctx, m.Store, in.Object, func(v *storage.Version) bool {
		recreated = v.Time.After(in.Time)
		return !recreated
	})
	if err != nil || !recreated {
		return err
	}
	return errs.New(errs.Conflict, "object_exists", "A new object has taken its ID. Delete that object with \"station rm %s\".", in.Object)
}

// hasStaging reports whether this station is responsible for Staging.
func (m *Manager) hasStaging() bool {
	return m.Homes == nil || m.Cluster.Home(m.Staging.Object()) == m.Station
}

// replacing returns the object that the intent record names, or "". It does no I/O.
func (m *Manager) replacing() id.Object {
	if !m.hasStaging() {
		return ""
	}
	var in intent
	_ = json.Unmarshal(m.Staging.Record(intentKey), &in) // usually there is no record, and finishReplacing reports a damaged one
	return in.Object
}

// HealthReasons reports an object that a failed or interrupted restore has left without its data. It does no I/O.
func (m *Manager) HealthReasons(context.Context) []health.Reason {
	s := m.status()
	if s.Replacing == "" || s.changing() {
		return nil
	}
	r := health.Reason{
		Kind:    health.ReasonRestore,
		Grade:   health.Critical,
		Object:  s.Replacing,
		Problem: fmt.Sprintf("The data of %s is missing because a restore stopped while replacing it.", s.Replacing),
		Advice:  `The station keeps trying to import its temporary copy. You can also run "station backup restore" again.`,
	}
	if err := m.failure.Load(); err != nil && *err != nil {
		r.Problem += " Last attempt: " + health.Ended(errs.From(*err).Text())
	}
	return []health.Reason{r}
}
