// Package recorder keeps the last calls of objects in memory, so that people see what failed and can repeat it.
package recorder

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// PerObject is how many calls of an object are kept: so many that failed, and so many others. The oldest go first, but for those that
	// somebody has repeated in the last hour.
	PerObject = 100
	// DefaultLimit is how many bytes the calls of all objects of a station may take.
	DefaultLimit = 64 << 20
	// maxMessage is how many bytes of an error's message are kept.
	maxMessage = 500
)

// Calls are the last calls of all objects. Those that failed are kept apart: no other call takes their place.
type Calls struct {
	failed, others ring
	replaying      sync.Mutex // makes choosing a call and marking it as replayed one step
}

// New gives Calls that take so many bytes at most. Most of them are for calls that failed, with what came with them.
func New(limit int) *Calls {
	return &Calls{failed: ring{limit: limit - limit/4}, others: ring{limit: limit / 4}}
}

// List has the last calls of one object. The zero value is empty. It is used with the same Calls always, which guard it.
type List struct{ failed, others list }

// Add puts a call into the list of its object.
func (c *Calls) Add(to *List, e *kernel.CallEvent) {
	ended, size := describe(e)
	if !e.Failed {
		c.others.add(&to.others, call{EndedCall: ended, size: size})
		return
	}
	k, more := record(e)
	c.failed.add(&to.failed, call{EndedCall: ended, recording: k, size: size + more})
}

// describe gives a call as it is listed, and the bytes that it takes. Its texts are copies which share one piece of memory:
// those of the call may be parts of the whole request.
func describe(e *kernel.CallEvent) (ended EndedCall, size int) {
	status, code, message := e.Status, "", ""
	if e.Err != nil {
		err := errs.From(e.Err)
		status, code = err.HTTPStatus(), err.CodeOf()
		if e.Failed {
			message = textutil.Clip(err.Text(), maxMessage)
		}
	}
	caller := ""
	if n := len(e.Call.Chain); n > 0 {
		caller = string(e.Call.Chain[n-1])
	}
	all := e.Call.RequestID + e.Call.Method + e.Call.Route + e.Call.RawQuery + caller + code + message
	size = int(unsafe.Sizeof(call{})) + len(all) + overhead
	for _, name := range e.Call.Redact { // shared with the VM, which the list may outlive
		size += len(name) + 2*overhead
	}
	next := func(s string) (text string) {
		text, all = all[:len(s)], all[len(s):]
		return text
	}
	return EndedCall{
		RequestID: next(e.Call.RequestID),
		Method:    next(e.Call.Method),
		Path:      next(e.Call.Route),
		Query:     next(e.Call.RawQuery),
		Caller:    id.Object(next(caller)),
		Code:      next(code),
		Error:     next(message),
		Visitor:   e.Call.Visitor,
		Status:    status,
		Began:     e.Started,
		Took:      e.Ended.Sub(e.Started),
		Version:   e.Version,
		Redact:    e.Call.Redact,
	}, size
}

// Forget drops all calls of an object.
func (c *Calls) Forget(l *List) {
	c.failed.forget(&l.failed)
	c.others.forget(&l.others)
}

// all gives copies of the calls of an object, the newest first.
func (c *Calls) all(l *List) []call {
	all := slices.Concat(c.failed.all(&l.failed), c.others.all(&l.others))
	slices.SortStableFunc(all, func(a, b call) int { return b.Began.Compare(a.Began) })
	return all
}

// maxShown is how many bytes of calls a list shows in full: visitors can send much that nobody wants to read.
const maxShown = 1 << 20

// Of returns the last calls of an object, the newest first: all, or those with a request id or call id. They are not masked,
// and the caller must not modify the slices in them.
func (c *Calls) Of(l *List, requestID string) []EndedCall {
	all := c.all(l)
	list := make([]EndedCall, 0, len(all))
	shown := 0
	for i := range all {
		if requestID != "" && !all[i].hasID(requestID) {
			continue
		}
		shown += all[i].size
		list = append(list, all[i].list(shown <= maxShown))
	}
	return list
}

// Recorded gives a call anew, with the answers that its script got, for whoever tries it. It has its old request id, and
// no deadline. See find for the choice among calls with the same request id. Errors: errs.NotFound; errs.Conflict
// if what it needs was not kept.
func (c *Calls) Recorded(l *List, requestID string) (model.Call, model.Memo, error) {
	k, err := c.find(l, requestID)
	if err != nil {
		return model.Call{}, model.Memo{}, err
	}
	again, _ := clone(&k.call)
	return again, k.answers.Clone(), nil
}

// Replay returns a call as Repeat does, to be made for real with the request id as. Unless the caller insists, it returns
// each call once, and refuses a call that already had an effect. Errors: those of Repeat; errs.Conflict.
func (c *Calls) Replay(l *List, requestID, as string, force bool) (model.Call, error) {
	c.replaying.Lock()
	defer c.replaying.Unlock()
	k, err := c.find(l, requestID)
	if err != nil {
		return model.Call{}, err
	}
	was := k.repeated.Load()
	switch {
	case force:
	case was != nil:
		all, ended := c.all(l), ""
		if i := slices.IndexFunc(all, func(c call) bool { return c.RequestID == was.as }); i >= 0 {
			ended = fmt.Sprintf(" (status %d)", all[i].Status)
		}
		return model.Call{}, errs.New(errs.Conflict, "already_replayed",
			"The call %s was already replayed at %s, as %s%s. Replaying it again must be forced.",
			requestID, was.at.UTC().Format(time.RFC3339), was.as, ended)
	case k.warning != "":
		return model.Call{}, errs.New(errs.Conflict, "side_effects",
			"The call %s was not replayed. %s Check what it did, and force the replay if that is safe.", requestID, k.warning)
	}
	k.repeated.Store(&replay{at: time.Now(), as: strings.Clone(as)})
	again, _ := clone(&k.call)
	return again, nil
}

// find returns the replayable call with a request id or call id. If several calls share the request id, it returns the oldest
// one that has not been replayed for real, or the newest if all have been. Errors: those of Repeat.
func (c *Calls) find(l *List, requestID string) (*recording, error) {
	err := errs.New(errs.NotFound, "no_such_call", "The object has no call %q among its last ones: the station keeps the last %d that failed and as many others, and fewer if many objects are called.", textutil.Clip(requestID, 64), PerObject)
	var found *recording
	all := c.all(l)
	for i := range all {
		old := &all[i]
		if !old.hasID(requestID) {
			continue
		}
		why := old.lost()
		switch {
		case why == "" && (found == nil || old.recording.repeated.Load() == nil):
			found = old.recording
		case why != "" && errs.Is(err, errs.NotFound):
			err = errs.New(errs.Conflict, "not_replayable", "The call %s cannot be replayed: %s", requestID, why)
		}
	}
	if found == nil {
		return nil, err
	}
	found.looked.Store(time.Now().Unix())
	return found, nil
}
