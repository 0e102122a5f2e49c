package kernel

import (
	"cmp"
	"context"
	"io"
	"math/rand/v2"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Scratch is an in-memory object on which script tests run. It starts empty, enforces the same limits as a real call, and needs no cleanup.
// There is no store, so Scratch overrides the methods that depend on one. Package scripttest overrides the methods that access other
// objects. Fetch is never called because test.answer supplies the responses.
type Scratch struct {
	*transaction
	data   map[string]string // file contents by hash
	inCall bool              // Transact is running
}

var _ model.Object = (*Scratch)(nil)

// maxScratchFiles limits the total size of the files that a Scratch writes, because the files are kept in memory.
const maxScratchFiles = 32 << 20

// NewScratch returns an empty Scratch.
func NewScratch(name id.Object, l Limits) *Scratch {
	live := newLive(storage.Object{})
	live.files = new(memtable.Table[file])
	d := &Dispatcher{Options: Options{Limits: l, Rand: rand.Uint64}, failureLogLimit: rate.NewLimiter(0, 0)} // there is no station log
	o := &object{id: name, d: d, live: live}
	return &Scratch{transaction: &transaction{o: o, simulated: true}, data: map[string]string{}}
}

// SetNow sets the clock that determines which keys have expired. The clock does not advance on its own.
func (s *Scratch) SetNow(t time.Time) { s.clock = t }

// Transact runs a call's script in a new transaction and returns the number of bytes written. As in a real call, if the script fails, its
// changes are rolled back and the failure is logged. p is the policy of the object's script. The script function is told whether the
// object is an instance that does not exist yet.
func (s *Scratch) Transact(c *model.Call, version uint64, p *instance.Policy, script func(absent bool) error) (written int64, err error) {
	if err := checkChain(c, s.o.d.Limits.Depth); err != nil {
		return 0, err
	}
	outer, nested := s.transaction, s.inCall
	tx := &transaction{o: s.o, requestID: c.RequestID, source: version, clock: s.clock, simulated: true}
	s.transaction, s.inCall = tx, true
	run := true
	if s.o.id.IsInstance() {
		run, err = tx.admitInstance(c, p)
	}
	if run {
		err = script(tx.absent)
	}
	if err == nil {
		err = tx.checkSelfDeletion()
	}
	if err == nil && tx.absent && tx.addsData() {
		_, err = tx.createInstance(p)
	}
	if err != nil {
		tx.undo()
		tx.logFailure(err)
	}
	s.transaction, s.inCall = outer, nested
	s.o.hub.Publish(tx.events, nil)
	s.entries, s.events = append(s.entries, tx.entries...), append(s.events, tx.events...)
	s.named = nil // the call may have scheduled jobs
	return int64(tx.staged) + tx.written, err
}

// Publish implements model.Object. The test function never commits, so its own events are delivered immediately.
func (s *Scratch) Publish(e events.Event) error {
	if !s.inCall {
		s.o.hub.Publish([]events.Event{e}, nil)
	}
	return s.transaction.Publish(e)
}

// Subscribe adds a listener to the given topics.
func (s *Scratch) Subscribe(l *events.Listener, topics []string) { s.o.hub.Subscribe(l, topics) }

// Instance is like Tx.Instance.
func (s *Scratch) Instance() (instance.Record, bool) { return Tx{s.transaction}.Instance() }

// CreateInstance makes an empty instance exist, without calling its create function.
func (s *Scratch) CreateInstance(p *instance.Policy) error {
	s.writeUnlimited(keyspace.Instance, instance.Record{}.Value())
	_, err := s.createInstance(p)
	return err
}

// EndInstance deletes an instance's keys and files. Its undelivered messages stay.
func (s *Scratch) EndInstance() {
	s.o.hub.ObjectDeleted()
	before := s.o.live.state.Copy()
	for key := range before.Prefixed("") {
		if !instance.Outlives(key) {
			s.writeUnlimited(key, nil)
		}
	}
	s.o.live.files = new(memtable.Table[file])
}

// Entries returns the log entries, oldest first. They have no IDs.
func (s *Scratch) Entries() []storage.Entry { return s.entries }

// Events returns the published events, oldest first.
func (s *Scratch) Events() []events.Event { return s.events }

// Logs implements model.Object. The log is empty, because there are no earlier calls.
func (s *Scratch) Logs(context.Context, storage.LogsQuery) (storage.LogsPage, error) {
	return storage.LogsPage{}, nil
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

// Opener implements model.Object.
func (s *Scratch) Opener(name, upload string) model.Opener {
	f, _ := s.o.live.files.Get(name)
	data := s.data[cmp.Or(upload, f.Hash)]
	return func(context.Context) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(data)), nil }
}

// PutFile implements model.Object.
func (s *Scratch) PutFile(_ context.Context, name, media, data string) (storage.File, error) {
	t := s.o.live.files
	if err := s.roomFor(t, name, media, int64(len(data))); err != nil {
		return storage.File{}, err
	}
	if s.written > maxScratchFiles {
		return storage.File{}, errs.New(errs.Limit, "files_limit", "A test can write at most %d MiB of files.", maxScratchFiles>>20)
	}
	return s.stage(t, name, media, s.AddUpload(data)), nil
}

// AddUpload stores data in memory as an upload. The upload's ID is the hash of the data.
func (s *Scratch) AddUpload(data string) storage.Upload {
	hash := storage.Hash([]byte(data))
	s.data[hash] = data
	return storage.Upload{ID: hash, Hash: hash, Size: int64(len(data))}
}

// PutUpload implements model.Object.
func (s *Scratch) PutUpload(ctx context.Context, name, media string, u model.Uploaded) (storage.File, error) {
	return s.PutFile(ctx, name, media, s.data[u.Upload])
}

// FirstJob returns the waiting job that is due first.
func (s *Scratch) FirstJob() (jobs.Job, bool) {
	for j := range s.o.live.state.Jobs().All() {
		return j, !j.GaveUp
	}
	return jobs.Job{}, false
}

// TakeJob removes a job so that a test can run it. A recurring job is scheduled again.
func (s *Scratch) TakeJob(j *jobs.Job) {
	s.deleteJob(j.Key())
	if j.Schedule != nil {
		again := j.Next(j.Due)
		s.putJob(&again)
	}
}

// TakeMessage removes and returns the first message of a delivery job, so that a test can apply it. The last message also removes the job.
func (s *Scratch) TakeMessage(j *jobs.Job) (m messages.Message) {
	for key, value := range s.o.live.state.Prefixed(j.Delivery.Queue.Prefix()) {
		m, _ = messages.Parse(key, value) // only Send writes to a Scratch's outbox
		break
	}
	if s.removeMessages(j.Delivery.Queue, []string{m.Key()}) {
		s.deleteJob(j.Key())
	}
	return m
}
