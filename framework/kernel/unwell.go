package kernel

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
)

const (
	// FailingTime is how long an object counts as failing after an error of its newest version.
	FailingTime = 15 * time.Minute
	// errorsKept is how long the errors of the newest version are remembered after the last one.
	errorsKept = 24 * time.Hour
)

// Errors are calls and jobs of a version of an object that failed, or mails that it could not send, without a pause of errorsKept.
type Errors struct {
	Version uint64
	Count   uint64
	First   time.Time
	Last    time.Time
	Failing time.Time // the first one after the last pause of FailingTime
	Why     string    // the last mail was refused
}

func (e *Errors) note(version uint64, at time.Time) {
	switch {
	case version < e.Version:
		return
	case version > e.Version || at.Sub(e.Last) > errorsKept:
		*e = Errors{Version: version, First: at, Failing: at}
	case at.Sub(e.Last) > FailingTime:
		e.Failing = at
	}
	e.Count++
	e.Last = at
}

// of gives the errors if they are of this version, and not too old.
func (e *Errors) of(version uint64, now time.Time) Errors {
	if e.Version != version || now.Sub(e.Last) >= errorsKept {
		return Errors{}
	}
	return *e
}

// noteError notes that a call of a version has failed, and gives the version. It is 0 if the call had not begun: then it is the newest.
func (o *object) noteError(version uint64, at time.Time) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if version == 0 {
		version = o.source.Version
	}
	o.errors.note(version, at)
	return version
}

// noteUnsent notes that the station refused a mail. Another version of the script does not mend that.
func (o *object) noteUnsent(at time.Time, why string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unsent.note(0, at)
	o.unsent.Why = why
}

// Unwell is an object whose calls fail, have failed or wait, or whose mails were refused.
type Unwell struct {
	Object  id.Object
	Errors  Errors    // of its newest version; none if the last one is older than a day
	Unsent  Errors    // mails of all versions; none if the last one is older than a day
	Waiting int       // calls
	Oldest  time.Time // when the first of these came; zero without one
}

// Unwell gives the objects whose newest version had errors here within a day, even if they run elsewhere now, or has calls that wait since a
// time. It looks at all objects: some microseconds for each hundred.
func (d *Dispatcher) Unwell(waiting time.Time) (list []Unwell) {
	now := time.Now()
	for _, o := range d.mailboxes() {
		if u := o.unwell(now); u.Errors.Count+u.Unsent.Count > 0 || u.Waiting > 0 && u.Oldest.Before(waiting) {
			list = append(list, u)
		}
	}
	return list
}

func (o *object) unwell(now time.Time) Unwell {
	o.mu.Lock()
	defer o.mu.Unlock()
	u := Unwell{Object: o.id, Errors: o.errors.of(o.source.Version, now), Unsent: o.unsent.of(0, now)}
	if o.gate != opened {
		return u
	}
	for _, t := range o.queue {
		if t.call == nil {
			continue
		}
		if u.Waiting++; u.Oldest.IsZero() || t.came.Before(u.Oldest) {
			u.Oldest = t.came
		}
	}
	return u
}
