package kernel

import (
	"cmp"
	"net/http"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Observer receives the kernel's events. Metrics, stats, the call recorder and the change feed are all built on it.
//
// The kernel calls its methods concurrently, on the path of every call, and sometimes with locks held. They must not
// block, call the kernel, or modify their arguments.
type Observer interface {
	// CallEnded is called once for each call and job, before its caller receives the result.
	CallEnded(CallEvent)
	// Committed is called for each batch that storage has answered, before any caller is told, and one batch at a time.
	// Batches include commits replicated from other stations.
	Committed(BatchEvent)
	// ObjectChanged is called when an object starts or stops running here, or changes its version.
	ObjectChanged(ObjectEvent)
}

// CallEvent describes a call that has ended. The observer must copy what it keeps of Call and Memo.
type CallEvent struct {
	Call    *model.Call
	Memo    *model.Memo
	Version uint64 // version of the script that ran, or 0 if none did
	Status  int    // status of the script's response, or 0 after an error
	Err     error
	Started time.Time
	Ended   time.Time

	Found         bool     // the object is in service, or was when the call arrived
	Moved         bool     // the call was refused because the object runs on another station, which will count it
	Failed        bool     // the object or the station failed; an error of the client is not a failure
	Recordable    bool     // the object still runs here, and `object.recorded` allows keeping the call
	Saved         bool     // the call committed changes to its object; after an error the commit is unconfirmed
	External      bool     // the call may have had an effect outside its object
	RefusedEmails []string // the reason for each email that the station refused
}

// BatchEvent describes a batch of commits that storage has answered.
type BatchEvent struct {
	Commits []storage.Commit
	Errors  []error // for each commit: nil if it is durable, errs.Unknown if it may be
	Took    time.Duration
}

// ObjectEvent describes a change in an object's service.
type ObjectEvent struct {
	Object id.Object
	Kind   ObjectEventKind
	Source Source // for ObjectServed
}

// ObjectEventKind says what has happened to an object.
type ObjectEventKind int

// The kinds of ObjectEvent.
const (
	ObjectServed    ObjectEventKind = iota // a version was put into service
	ObjectWithdrawn                        // the object was deleted or taken out of service
	ObjectYielded                          // the object has stopped here, so that another station can run it
	ObjectReset                            // the replica was emptied, without commits for what it lost
)

// noObserver ignores all events.
type noObserver struct{}

func (noObserver) CallEnded(CallEvent)       {}
func (noObserver) Committed(BatchEvent)      {}
func (noObserver) ObjectChanged(ObjectEvent) {}

// event describes a call that has just ended with err.
func (t *task) event(err error, started time.Time) CallEvent {
	return CallEvent{
		Call:          t.call,
		Memo:          &t.memo,
		Version:       t.source.Version,
		Status:        t.result.Status,
		Err:           err,
		Started:       started,
		Ended:         time.Now(),
		Found:         t.object != nil,
		Moved:         t.source.Version == 0 && isMoving(err),
		Failed:        t.failed(err),
		Recordable:    t.recordable(),
		Saved:         t.saved && !harmless(err),
		External:      t.external,
		RefusedEmails: t.refusedEmails,
	}
}

// failed reports whether the object or the station failed a call that ended with err. Every error of a job is a failure,
// unless the job stays scheduled as it was.
func (t *task) failed(err error) bool {
	switch {
	case err == nil:
		return t.result.Status >= http.StatusInternalServerError
	case t.call.Job != nil:
		return !t.call.Job.StaysScheduled(err)
	}
	return errs.Is(err, errs.Source) || errs.From(err).HTTPStatus() >= http.StatusInternalServerError
}

// recordable reports whether the object is open here, and both the script that ran and the current one allow recording.
func (t *task) recordable() bool {
	o := t.object
	if o == nil {
		return false
	}
	o.mu.Lock()
	current, open := o.source.Program, o.state == stateOpen
	o.mu.Unlock()
	return open && current != nil && current.Recorded() && cmp.Or(t.source.Program, current).Recorded()
}
