package kernel

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Scratch is an object that exists in memory alone: empty at first, under the
// limits of any call, and gone with its last reference. Tests of scripts run on
// it. It has no store and no other objects: the methods that need these are written out here. Nothing
// calls Fetch: test.answer answers.
type Scratch struct {
	*transaction
	data map[string]string // the bytes of its files, by the hash
}

var _ model.Object = (*Scratch)(nil)

// maxScratchFiles is the most bytes that one writes of files, which are in memory.
const maxScratchFiles = 32 << 20

// NewScratch gives an empty object.
func NewScratch(l Limits) *Scratch {
	l.Files = min(l.Files, maxScratchFiles)
	live := newLive(storage.Object{})
	files := newTable[file]()
	live.files = &files
	o := &object{d: &Dispatcher{Options: Options{Limits: l}}, live: live}
	return &Scratch{transaction: &transaction{o: o}, data: map[string]string{}}
}

// Entries gives what was logged, oldest first. The entries have no ids.
func (s *Scratch) Entries() []storage.Entry { return s.entries }

// Logs implements model.Object. No call was made before.
func (s *Scratch) Logs(context.Context, storage.LogsQuery) (storage.LogsPage, error) {
	return storage.LogsPage{}, nil
}

// Invoke implements model.Object. There are no other objects.
func (s *Scratch) Invoke(c model.Call) (model.Result, error) {
	return model.Result{}, errs.New(errs.NotFound, "", "A test has no other objects: %q cannot be called.", c.Object)
}

// ReadFile implements model.Object.
func (s *Scratch) ReadFile(ctx context.Context, name string) ([]byte, error) {
	f, ok, err := s.File(ctx, name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, NoSuchFile(name)
	}
	return []byte(s.data[f.Hash]), nil
}

// PutFile implements model.Object.
func (s *Scratch) PutFile(_ context.Context, name, media, data string) (storage.File, error) {
	t := s.o.live.files
	if err := s.roomFor(t, name, media, int64(len(data))); err != nil {
		return storage.File{}, err
	}
	u := storage.Upload{Hash: storage.Hash([]byte(data)), Size: int64(len(data))}
	s.data[u.Hash] = data
	return s.stage(t, name, media, u), nil
}

// PutUpload implements model.Object. The call of a test has no uploads.
func (s *Scratch) PutUpload(context.Context, string, string, model.Uploaded) (storage.File, error) {
	return storage.File{}, uploadGone(errs.New(errs.NotFound, "", "A test has no uploads."))
}

// NextJob takes out the first job that is due until a time; tests run them.
func (s *Scratch) NextJob(until time.Time) (next jobs.Job, ok bool) {
	for j := range s.o.live.jobs().All() {
		next, ok = j, !j.GaveUp && !j.Due.After(until)
		break
	}
	if !ok {
		return next, false
	}
	s.deleteJob(next.Key())
	if next.Schedule != nil {
		again := next.Next(next.Due)
		s.putJob(&again)
	}
	return next, true
}
