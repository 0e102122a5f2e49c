package stats

import (
	"errors"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// FailingTime is how long an object counts as failing after an error.
	FailingTime = 15 * time.Minute
	// streakTime is the gap between errors that ends a streak. A full day lets the operator see last night's errors in the morning.
	streakTime = 24 * time.Hour
)

// Failures summarizes an object's errors over a longer period than the per-minute counts cover.
type Failures struct {
	Version     uint64    // the newest version that has failed
	Calls       Streak    // failed calls and jobs of that version
	Emails      Streak    // refused emails, counted across all script versions
	EmailReason string    // why the last email was refused
	EmailsFail  time.Time // until when refused emails are a critical problem
}

// Streak is a series of errors with gaps of less than a day.
type Streak struct {
	Count   uint64
	First   time.Time
	Last    time.Time
	Failing time.Time // time of the first error after the most recent gap longer than FailingTime
}

func (s *Streak) add(at time.Time) {
	switch gap := at.Sub(s.Last); {
	case gap >= streakTime:
		*s = Streak{First: at, Failing: at}
	case gap > FailingTime:
		s.Failing = at
	}
	s.Count++
	s.Last = at
}

// countFailure records a failed call, unless a newer version has failed already. The caller holds p.mu.
func (p *part) countFailure(object id.Object, version uint64, at time.Time) {
	f := p.failures[object]
	if version < f.Version {
		return
	}
	if version > f.Version {
		f.Version, f.Calls = version, Streak{}
	}
	f.Calls.add(at)
	p.failures[object] = f
}

// CountRefusedEmail records an email that the station refused. An exceeded share is not critical, and does not hide a reason that is.
func (f *Collector) CountRefusedEmail(object id.Object, reason error, at time.Time) {
	p := f.part(object)
	p.mu.Lock()
	defer p.mu.Unlock()
	failures := p.failures[object]
	failures.Emails.add(at)
	switch {
	case !errors.Is(reason, model.ErrEmailShare):
		failures.EmailReason, failures.EmailsFail = reason.Error(), at.Add(FailingTime)
	case at.After(failures.EmailsFail):
		failures.EmailReason = reason.Error()
	}
	p.failures[object] = failures
}

// Failures returns the objects with an ongoing streak at the given time. If an object's other streak has ended, that streak is zeroed.
func (f *Collector) Failures(now time.Time) map[id.Object]Failures {
	all := map[id.Object]Failures{}
	for i := range f.parts {
		p := &f.parts[i]
		p.mu.Lock()
		for object, failures := range p.failures {
			for _, s := range []*Streak{&failures.Calls, &failures.Emails} {
				if now.Sub(s.Last) >= streakTime {
					*s = Streak{}
				}
			}
			if failures.Calls.Count+failures.Emails.Count == 0 {
				delete(p.failures, object)
			} else {
				all[object] = failures
			}
		}
		p.mu.Unlock()
	}
	return all
}
