package kernel

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// report adds the dry run's changes to result.
func (t *dryRun) report(result *model.DryRunResult) {
	if t.failed != nil { // the dry run's earlier changes were lost
		result.Err = t.failed
		return
	}
	if t.pendingRequest != nil {
		result.PendingRequest = outgoingRequest(t.pendingRequest)
	}
	r := report{DryRunResult: result, now: t.began, seen: map[change]bool{{object: result.Call.Object, name: t.jobKey}: true}}
	for i := range t.commits {
		c := &t.commits[i]
		was, is := t.before[c.Object], t.kernel.objects[c.Object].live
		for _, e := range c.Entries {
			if r.room(len(e.Message) + len(e.Fields)) {
				result.Log = append(result.Log, model.DryRunEntry{Object: c.Object, Entry: e})
			}
		}
		for _, s := range c.State {
			r.key(c.Object, history.AffectedKey(&s), was, is)
		}
		for _, f := range c.Files {
			if r.isNew(change{c.Object, f.Name, true}) && r.room(0) {
				r.Files = append(r.Files, model.FileDiff{
					Object: c.Object,
					Name:   f.Name,
					Before: was.fileNamed(f.Name),
					After:  is.fileNamed(f.Name),
				})
			}
		}
	}
	r.n, r.bytes = 0, 0 // the limits apply separately to events
	r.Events = slices.DeleteFunc(t.events, func(e events.Published) bool { return !r.room(len(e.Topic) + len(e.Data)) })
}

// report collects changes without duplicates.
type report struct {
	*model.DryRunResult
	now   time.Time // keys that had expired when the dry run began count as missing
	seen  map[change]bool
	n     int
	bytes int
}

type change struct {
	object id.Object
	name   string
	file   bool
}

// room reports whether a change of size bytes fits in the report. If not, the change is counted as omitted.
func (r *report) room(size int) bool {
	r.n++
	if r.n > model.MaxDryRunChanges || r.bytes+size > model.MaxDryRunBytes {
		r.Omitted++
		return false
	}
	r.bytes += size
	return true
}

func (r *report) isNew(c change) bool {
	if r.seen[c] {
		return false
	}
	r.seen[c] = true
	return true
}

func (r *report) key(object id.Object, key string, was, is *live) {
	before, had := was.state.Value(key, r.now)
	after, has := is.state.Value(key, r.now)
	expires, erased := is.state.Expires(key), history.Erasing(&is.state, key)
	unchanged := had == has && bytes.Equal(before, after) && (!has || expires.Equal(was.state.Expires(key)))
	if unchanged && !erased || !r.isNew(change{object: object, name: key}) {
		return
	}
	value, canceled := after, !has
	if canceled {
		value = before
	}
	if j, isJob := jobs.Parse(key, value); isJob {
		if !j.Delivers() && r.room(len(value)) {
			r.Jobs = append(r.Jobs, jobDiff(object, &j, canceled))
		}
	} else if m, isMessage := messages.Parse(key, value); isMessage {
		if r.room(len(value)) {
			action := fmt.Sprintf("message %s to %s", m.Run, m.Queue.Receiver(object))
			r.Jobs = append(r.Jobs, model.JobDiff{Object: object, Name: m.Queue.JobName(), Action: action, Due: m.Sent, Payload: m.Value})
		}
	} else if key >= keyspace.End && r.room(len(before)+len(after)) {
		r.State = append(r.State, model.KeyDiff{Object: object, Key: key, Before: before, After: after, Expires: expires, Erased: erased})
	}
}

func jobDiff(object id.Object, j *jobs.Job, canceled bool) model.JobDiff {
	t := model.JobDiff{Object: object, Cancelled: canceled, Name: j.Name, Action: j.Does(), Due: j.Due, Payload: j.Payload}
	if j.Send != nil {
		t.Sends = outgoingRequest(j.Send)
	}
	if j.Mail != nil {
		t.Mail, _ = json.Marshal(j.Mail) // marshaling strings cannot fail
	}
	return t
}

func (l *live) fileNamed(name string) *storage.File {
	f, has := l.files.Get(name)
	if !has {
		return nil
	}
	return &f.File
}

func outgoingRequest(r *outgoing.Request) *model.OutgoingRequest {
	s := &model.OutgoingRequest{Method: r.Method, URL: r.URL.String(), Body: r.Body.String()}
	for _, f := range r.ShownHeader() {
		s.Header = append(s.Header, model.Field{Name: f.Name, Value: f.Value.String()})
	}
	return s
}
