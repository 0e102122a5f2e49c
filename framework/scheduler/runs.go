package scheduler

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	keptRuns  = 20       // of an object
	runsBytes = 16 << 20 // of all, about; the oldest go first
	runSize   = 512      // what a run takes beside its texts, about
	errorSize = 1 << 10  // bytes of an error that are kept
)

// runs knows which jobs run, and how the last ones of each object ended.
type runs struct {
	mu      sync.Mutex
	running map[id.Object][]*run
	ended   map[id.Object][]*list.Element // the oldest first; the values are *run
	all     *list.List                    // in the order in which they ended
	bytes   int
	news    chan struct{} // is closed at the next end
}

// run is one run of a job.
type run struct {
	JobRun
	object id.Object
	sends  bool // something leaves the station, which nobody can take back
}

func newRuns() *runs {
	return &runs{running: map[id.Object][]*run{}, ended: map[id.Object][]*list.Element{}, all: list.New(), news: make(chan struct{})}
}

func (r *run) size() int { return runSize + len(r.Key) + len(r.Name) + len(r.Action) + len(r.Error) }

// start notes that a job begins; end or drop must follow.
func (r *runs) start(object id.Object, j *jobs.Job, requestID string, sends bool) *run {
	one := &run{object: object, sends: sends, JobRun: JobRun{
		Key: j.RunKey(), Name: j.Name, Action: textutil.Clip(j.Does(), errorSize), Due: j.Due, Attempt: j.Attempt(), Started: time.Now(), RequestID: requestID,
	}}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running[object] = append(r.running[object], one)
	return one
}

// drop forgets a job that has not run after all. The caller holds the lock.
func (r *runs) drop(one *run) {
	left := slices.DeleteFunc(r.running[one.object], func(other *run) bool { return other == one })
	if r.running[one.object] = left; len(left) == 0 {
		delete(r.running, one.object)
	}
}

// finish notes how a job has ended. It was no run if the job did not begin.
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

// forget removes the oldest run of an object.
func (r *runs) forget(oldest *list.Element) {
	one, _ := r.all.Remove(oldest).(*run)
	r.bytes -= one.size()
	if r.ended[one.object] = r.ended[one.object][1:]; len(r.ended[one.object]) == 0 {
		delete(r.ended, one.object)
	}
}

// Runs gives the jobs of an object that run at this station, and how the last ones ended here, the newest first.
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

// finishTime is how long after its start a running job delays a move of its object.
const finishTime = 10 * time.Second

// Finishing reports whether a job of the object is running that a move should wait for. Otherwise the next home would
// repeat the job, or start a newer one with its name.
func (s *Scheduler) Finishing(object id.Object) bool {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	return slices.ContainsFunc(s.runs.running[object], func(one *run) bool { return time.Since(one.Started) < finishTime })
}

// IsSending reports whether something is just being sent for a job.
func (s *Scheduler) IsSending(object id.Object, j jobs.Job) bool {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	return slices.ContainsFunc(s.runs.running[object], func(one *run) bool { return one.sends && one.Key == j.RunKey() })
}

// Await waits until a run of a job has ended that began later than a time. ended is false if ctx ended before.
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
