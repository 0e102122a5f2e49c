package kernel

import (
	"container/list"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// object is one mailbox. A goroutine works through its tasks while there are
// any; what only that goroutine touches needs no lock.
type object struct {
	d  *Dispatcher
	id id.Object

	retries     atomic.Uint64 // calls that ran twice
	readsLog    atomic.Bool   // scripts read its log: entries count as changes
	callsRemote atomic.Bool   // the running call waits for another station
	epoch       atomic.Uint64 // in which the object was opened
	openings    atomic.Uint64 // counts how often it was opened

	mu       sync.Mutex
	source   Source
	queue    []*task
	busy     bool         // a goroutine works through the queue
	inflight int          // commits that storage has not answered
	drained  signal       // there is none any more
	failed   *live        // the state whose commits storage did not take, and that must not be used again
	state    serviceState // whether calls run
	dropped  bool         // the object was deleted, and another mailbox takes the place of this one
	version  uint64       // of the data in memory: another one after each change
	waiting  int          // calls that are aside and wait
	running  int          // calls that are aside and run on
	spares   []warmVM
	lock     *detachedCall // the detached call that holds the write lock, or nil
	since    time.Time     // when the object last stopped running here, or when the mailbox was created
	fetching chan struct{} // see fetches; nil before the first

	awaits *task // the nested call whose mailbox the running call waits for; guarded by d.graph

	idleEntry *list.Element // in the list of warm objects; guarded by d.warm, as are
	weight    int           // what d.warm counts of it
	large     bool          // its VM holds of the budget of all VMs

	// For the working goroutine alone, or for whoever makes a resting object cold. Both hold mu to write live, its info,
	// and latest, which others may read.
	live            *live         // nil while the object is cold
	vm              warmVM        // none until needed
	latest          *pending      // the newest commit, acknowledged or not
	logged          time.Time     // of the newest log entry since the start
	session         writeSession  // that the next commit belongs to, if none of this has changed
	failureLogLimit *rate.Limiter // failures in the station's log; nil before the first
	load            load
	planned         uint64    // the version whose schedules the object has, see plan
	plannedAt       time.Time // when plan looked last
}

// warmVM is a VM, nil for none.
type warmVM struct {
	VM
	source  uint64 // the source version that it runs
	version uint64 // the object's version that its locals may know of: it answers for no other
}

// load is how long a source version takes to load: its shortest load, as others take longer on a busy machine.
type load struct {
	source uint64
	took   time.Duration
}

// incarnation returns the object's current incarnation.
func (o *object) incarnation() uint64 { return lineage.IncarnationOf(o.live.info.Incarnation) }

// serving reports whether the object has a source to run.
func (o *object) serving() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.source.Program != nil
}

// do runs a task between two others, waits until what it depends on is durable,
// and gives its error. Where the mailbox is free the task runs on the goroutine of
// its caller, which has nothing else to do; no other is woken for it.
func (o *object) do(t *task) error {
	t.object = o
	due := t.deadline // which changes if the call runs again
	source, free, err := o.link(t)
	if err != nil {
		if err = o.awaitOpen(t, err); err != nil {
			return err
		}
		if source, free, err = o.link(t); err != nil {
			return err
		}
	}
	if free {
		o.runAlone(t, source)
		return t.outcome(t.awaitDurable())
	}
	if o.suspectsDeadlock(t) {
		return errs.New(errs.Loop, "call_deadlock", "The object %q waits for another station, which may wait for this call: it was not made.", o.id)
	}
	if why := waitUntil(t.ctx, due, t.ended); why != nil {
		if o.withdraw(t) {
			t.unlink()
			return tooLate(why, "The call waited too long for the calls before it.")
		}
		<-t.ended // it has begun, and ends with its own deadline
	}
	return t.outcome(t.awaitDurable())
}

// enqueue takes a task into the mailbox. Where that was free nobody works for the
// object, and the caller runs the task, with the source that it gives.
func (o *object) enqueue(t *task) (source Source, free bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dropped {
		e := errs.From(NotInService(o.id))
		e.Err = errDropped
		return Source{}, false, e
	}
	if o.state != stateOpen && t.writes() {
		return Source{}, false, o.errNotOpen()
	}
	if t.writes() && t.rank == rankNew && len(o.queue)+o.inflight >= o.d.Limits.Waiting {
		return Source{}, false, o.tooMany(o.d.Limits.Waiting)
	}
	if !o.busy && !o.blocks(t) {
		o.busy = true
		o.dropFailedState()
		return o.source, true, nil
	}
	if !o.busy {
		t.rank = max(t.rank, rankResumed) // as in next
	}
	t.ended, t.queuedAt = make(chan struct{}), time.Now()
	o.queue = slices.Insert(o.queue, o.behind(t.rank), t)
	return Source{}, false, nil
}

func (o *object) tooMany(n int) error {
	e := errs.New(errs.Busy, "", "The object %q has %d calls waiting; try again later.", o.id, n)
	e.RetryAfter = time.Second
	return e
}

// behind gives the place in the queue behind all tasks of a rank. The caller holds o.mu.
func (o *object) behind(r rank) int {
	if r == rankNew {
		return len(o.queue)
	}
	if i := slices.IndexFunc(o.queue, func(t *task) bool { return t.rank < r }); i >= 0 {
		return i
	}
	return len(o.queue)
}

// withdraw takes a task out of the queue, and says whether it was still there.
func (o *object) withdraw(t *task) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.Index(o.queue, t)
	if i >= 0 {
		o.queue = slices.Delete(o.queue, i, i+1)
	}
	return i >= 0
}

// isBusy reports whether somebody works for the object.
func (o *object) isBusy() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.busy || o.waiting+o.running > 0
}

// runAlone runs a task on the goroutine of its caller. What came meanwhile gets a
// goroutine of its own: nobody waits for the calls of others.
func (o *object) runAlone(t *task, source Source) {
	defer func() {
		if p := recover(); p != nil { // a fault of the kernel; whoever recovers above would go on with an object that never rests
			stack := debug.Stack()
			go panic(fmt.Sprintf("%v\n\n%s", p, stack))
			select {}
		}
	}()
	o.perform(t, source)
	t.unlink()
	if t.leftMailbox {
		t.releaseMailbox()
	} else {
		o.handOff()
	}
}

// handOff has another goroutine go on with the mailbox.
func (o *object) handOff() {
	if next, source := o.next(); next != nil {
		go o.run(next, source)
		return
	}
	o.d.warm.trim()
}

// run works through the mailbox, beginning with t, until it is empty or a call that steps aside has another goroutine do that.
func (o *object) run(t *task, source Source) {
	for t != nil {
		o.perform(t, source)
		t.unlink() // before the next task runs, for which nobody here waits
		if t.leftMailbox {
			t.releaseMailbox()
			close(t.ended)
			return
		}
		close(t.ended)
		t, source = o.next()
	}
	o.d.warm.trim()
}

// next removes the first runnable task from the queue. If there is none, the mailbox becomes idle.
func (o *object) next() (*task, Source) {
	o.mu.Lock()
	defer o.mu.Unlock()
	// A call that overtakes waiting writers may turn out to be a writer too. It must then queue behind them.
	i := 0
	for ; i < len(o.queue) && o.blocks(o.queue[i]); i++ {
		o.queue[i].rank = max(o.queue[i].rank, rankResumed)
	}
	if i == len(o.queue) {
		if len(o.queue) == 0 {
			o.queue = nil
		}
		o.busy = false
		if o.idle() {
			o.d.warm.markIdle(o)
		}
		return nil, Source{}
	}
	t := o.queue[i]
	copy(o.queue[1:], o.queue[:i])
	o.queue[0] = nil
	o.queue = o.queue[1:]
	o.dropFailedState()
	return t, o.source
}

// dropFailedState drops a state that storage does not share. The caller holds o.mu, and
// works for the object.
func (o *object) dropFailedState() {
	if o.failed == nil {
		return
	}
	if o.failed == o.live {
		o.live = nil
		o.dropVM()
		o.changed()
	}
	o.failed = nil
}

// reload has the next task read the state from storage again.
func (o *object) reload() { o.fail(o.live) }

// resolved is called by the pipeline once a commit's outcome is known, and tells who
// waits for that.
func (o *object) resolved(p *pending) {
	switch {
	case p.dueChanged && p.err == nil:
		o.d.Jobs.Due(o.id, p.commit.Due)
	case p.dueChanged: // it may be stored all the same
		o.d.Jobs.Wake(o.id)
	}
	o.mu.Lock()
	close(p.done) // before anybody can read the state again
	if o.inflight--; o.inflight == 0 {
		o.drained.send()
	}
	if o.idle() {
		o.d.warm.markIdle(o)
	}
	o.mu.Unlock()
	o.d.warm.trim()
}

// signal tells those who wait for something that happens again and again. Whoever uses it has a lock.
type signal struct{ c chan struct{} }

// wait gives a channel that is closed at the next send.
func (s *signal) wait() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) send() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}
