package scheduler

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	keptRuns  = 20       // finished runs kept per object
	runsBytes = 16 << 20 // approximate total size; the oldest runs are dropped first
	runSize   = 512      // approximate size of a run without its strings
	errorSize = 1 << 10  // maximum size of a stored error message, in bytes
)

// runs tracks the running jobs and each object's recent runs.
type runs struct {
	mu      sync.Mutex
	running map[id.Object][]*run
	ended   map[id.Object][]*list.Element // *run values, oldest first
	all     *list.List                    // all finished runs, oldest first
	bytes   int
	news    chan struct{} // closed when the next run finishes
	failed  []id.Object   // see takeFailed
}

// run is one run of a job.
type run struct {
	JobRun
	object   id.Object
	sends    bool // the job sends a request, an email or messages, which cannot be undone
	delivers bool // the job delivers messages

	changed chan struct{} // see notify; nil unless the job sends a long request
}

func newRuns() *runs {
	return &runs{running: map[id.Object][]*run{}, ended: map[id.Object][]*list.Element{}, all: list.New(), news: make(chan struct{})}
}

func (r *run) size() int { return runSize + len(r.Key) + len(r.Name) + len(r.Action) + len(r.Error) }

// start records that a job has started. The caller must call finish.
func (r *runs) start(object id.Object, j *jobs.Job, requestID string, sends bool) *run {
	one := &run{object: object, sends: sends, delivers: j.Delivers(), JobRun: JobRun{
		Key:       j.RunKey(),
		Name:      j.Name,
		Action:    textutil.Clip(j.Does(), errorSize),
		Due:       j.Due,
		Attempt:   j.Attempt(),
		Started:   time.Now(),
		RequestID: requestID,
	}}
	if sends && j.IsLong() {
		one.changed = make(chan struct{}, 1)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running[object] = append(r.running[object], one)
	return one
}

// notify tells an object's long requests that they may have been canceled.
func (r *runs) notify(object id.Object) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range r.running[object] {
		timeutil.Wake(one.changed)
	}
}

// drop removes a run from the list of active runs. The caller holds r.mu.
func (r *runs) drop(one *run) {
	left := slices.DeleteFunc(r.running[one.object], func(other *run) bool { return other == one })
	r.running[one.object] = left
	if len(left) == 0 {
		delete(r.running, one.object)
	}
}

// finish records how a run ended. If began is false, the run is discarded.
func (r *runs) finish(one *run, began bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.drop(one)
	if !began {
		return
	}
	one.Took = time.Since(one.Started)
	if err != nil {
		one.Error = textutil.Clip(errs.From(err).Text(), errorSize)
	}
	if err != nil && one.object.IsInstance() && len(r.failed) < maxWatched {
		r.failed = append(r.failed, one.object)
	}
	r.ended[one.object] = append(r.ended[one.object], r.all.PushBack(one))
	r.bytes += one.size()
	if len(r.ended[one.object]) > keptRuns {
		r.forget(r.ended[one.object][0])
	}
	for r.bytes > runsBytes {
		r.forget(r.all.Front())
	}
	close(r.news)
	r.news = make(chan struct{})
}

// takeFailed returns the instances in which a run has failed since the last call.
func (r *runs) takeFailed() []id.Object {
	r.mu.Lock()
	defer r.mu.Unlock()
	failed := r.failed
	r.failed = nil
	return failed
}

// forget removes an object's oldest run.
func (r *runs) forget(oldest *list.Element) {
	one, _ := r.all.Remove(oldest).(*run)
	r.bytes -= one.size()
	r.ended[one.object] = r.ended[one.object][1:]
	if len(r.ended[one.object]) == 0 {
		delete(r.ended, one.object)
	}
}

// Runs returns an object's running jobs on this station, and the object's recent runs, newest first.
func (s *Scheduler) Runs(object id.Object) (running, ended []JobRun) {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	for _, one := range s.runs.running[object] {
		running = append(running, one.JobRun)
	}
	for _, e := range slices.Backward(s.runs.ended[object]) {
		one, _ := e.Value.(*run)
		ended = append(ended, one.JobRun)
	}
	return running, ended
}

// finishTime is how long a running job can delay its object's move, measured from the start of the job.
const finishTime = 10 * time.Second

// Finishing reports whether the object has a running job that must finish before the object moves. If the move did not
// wait, the new home would repeat the job or start a newer job with the same name.
func (s *Scheduler) Finishing(object id.Object) bool {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	for name, runs := range s.runs.running { // instances move with their script
		if name.Script() == object && slices.ContainsFunc(runs, (*run).isFinishing) {
			return true
		}
	}
	return false
}

// AllFinishing is like Finishing for all objects, but lists each instance separately.
func (s *Scheduler) AllFinishing() (all []id.Object) {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	for name, runs := range s.runs.running {
		if slices.ContainsFunc(runs, (*run).isFinishing) {
			all = append(all, name)
		}
	}
	return all
}

// isFinishing is false for a delivery. Receipts make it safe to repeat, and it may be waiting for a backup that waits for the move.
func (r *run) isFinishing() bool { return !r.delivers && time.Since(r.Started) < finishTime }

// IsSending reports whether a job's request or email is currently being sent.
func (s *Scheduler) IsSending(object id.Object, j jobs.Job) bool {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	return slices.ContainsFunc(s.runs.running[object], func(one *run) bool { return one.sends && one.Key == j.ID })
}

// Await waits until a run that has the given key, and that started after since, finishes. ended is false if ctx is done first.
func (s *Scheduler) Await(ctx context.Context, object id.Object, key string, since time.Time) (last JobRun, ended bool) {
	for {
		s.runs.mu.Lock()
		news := s.runs.news
		s.runs.mu.Unlock()
		_, all := s.Runs(object)
		for _, one := range all {
			if one.Key == key && one.Started.After(since) {
				return one, true
			}
		}
		select {
		case <-ctx.Done():
			return last, false
		case <-news:
		}
	}
}
