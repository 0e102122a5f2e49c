package kernel

import (
	"cmp"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/recorder"
	"github.com/dbbasic/station/sdk/id"
)

// record keeps a call that has ended, unless the script that ran or the present one wants none kept. `station jobs` has the runs of jobs.
func (o *object) record(t *task, err error, failed bool, began time.Time, took time.Duration) {
	if t.call.Job != nil {
		return
	}
	here := o.sourceHere().Program
	ran := cmp.Or(t.source.Program, here) // none if the call did not begin
	if here != nil && here.Recorded() && ran.Recorded() {
		o.d.recent.Add(&o.recent, &recorder.Ended{
			Call: t.call, Answers: &t.answers, Version: t.source.Version, Status: t.result.Status, Err: err, Failed: failed, Began: began, Took: took,
			Saved: t.saved && !harmless(err), External: t.external,
		})
	}
}

// sourceHere gives the source of an object that takes calls here; none if it has left or was deleted.
func (o *object) sourceHere() Source {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.gate != opened {
		return Source{}
	}
	return o.source
}

// RecentCalls gives the last calls of an object, the newest first: all, or those with a request id or call id.
// They are not masked. Errors: errs.NotFound.
func (d *Dispatcher) RecentCalls(name id.Object, requestID string) ([]model.EndedCall, error) {
	o, err := d.find(name)
	if err != nil {
		return nil, err
	}
	return d.recent.Of(&o.recent, requestID), nil
}

// RecordedCall gives one of the last calls of an object to be tried again, see recent.Calls. Errors: errs.NotFound; errs.Conflict.
func (d *Dispatcher) RecordedCall(name id.Object, requestID string) (model.Call, model.Memo, error) {
	o, err := d.find(name)
	if err != nil {
		return model.Call{}, model.Memo{}, err
	}
	return d.recent.Repeat(&o.recent, requestID)
}

// RepeatedCall gives one of the last calls of an object to be made again for real, see recent.Calls. Errors: errs.NotFound; errs.Conflict.
func (d *Dispatcher) RepeatedCall(name id.Object, requestID, as string, insists bool) (model.Call, error) {
	o, err := d.find(name)
	if err != nil {
		return model.Call{}, err
	}
	return d.recent.RepeatLive(&o.recent, requestID, as, insists)
}
