package alert

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/observe/health"
)

const (
	// lasting is how long something must be bad without a pause until people hear of it.
	lasting = time.Minute
	// calm is how long it must be well until it counts as over.
	calm = 10 * time.Minute
	// between is the time between two messages about what turns bad, until all is well again.
	between = 15 * time.Minute
)

// Memory is what is bad, and what people know of it. It is never changed.
type Memory struct {
	Judged   time.Time          `json:"judged"`           // when somebody looked last; the Memory in which it is latest counts
	Alarmed  time.Time          `json:"alarmed,omitzero"` // when people heard last that something is bad; zero if they think that all is well
	Problems map[string]problem `json:"troubles"`         // by kind and subject
}

type problem struct {
	Since    time.Time `json:"since"`
	Seen     time.Time `json:"seen"` // last
	Notified bool      `json:"told"`
}

// message is what people get.
type message struct {
	title, text string
	about       []string // keys of Memory.Troubles; none if all is well again
}

func keyOf(r *health.Reason) string { return string(r.Kind) + " " + health.Subject(r) }

// renameOldKinds updates the keys that were stored before two kinds of problem were renamed, so that their alerts are not sent again.
func (m *Memory) renameOldKinds() {
	renamed := map[string]health.ReasonKind{"mails": health.ReasonEmails, "copies": health.ReasonReplicas}
	for key, p := range m.Problems {
		old, subject, _ := strings.Cut(key, " ")
		if kind, ok := renamed[old]; ok {
			delete(m.Problems, key)
			m.Problems[string(kind)+" "+subject] = p
		}
	}
}

// evaluate gives what is known at a time when all is like that, and what people should hear, if anything.
func (m Memory) evaluate(now time.Time, s *health.Summary) (next Memory, news *message) {
	next = Memory{Judged: now, Alarmed: m.Alarmed, Problems: map[string]problem{}}
	if !now.After(m.Judged) { // a station whose clock is ahead has looked before
		next.Judged = m.Judged.Add(time.Nanosecond)
	}
	blind := now.Sub(m.Judged) > takeover // nobody has looked for a while, so that nothing is known to have lasted
	var fresh, rest []health.Reason
	for _, r := range s.Reasons {
		if r.Grade != health.Critical {
			rest = append(rest, r)
			continue
		}
		t, known := m.Problems[keyOf(&r)]
		if !known || blind && !t.Notified {
			t.Since = now
		}
		t.Seen = now
		t.Notified = t.Notified || s.Others > 0 && m.notifiedOf(r.Kind) // which ones are listed changes all the time
		next.Problems[keyOf(&r)] = t
		if !t.Notified && now.Sub(t.Since) >= lasting {
			fresh = append(fresh, r)
		}
	}
	for key, t := range m.Problems {
		if _, bad := next.Problems[key]; bad || !t.Notified {
			continue
		}
		if blind {
			t.Seen = now
		}
		if now.Sub(t.Seen) < calm {
			next.Problems[key] = t
		}
	}
	switch {
	case len(fresh) > 0 && (m.Alarmed.IsZero() || now.Sub(m.Alarmed) >= between):
		news = &message{
			title: health.Sentence(fresh),
			text:  list(fresh, s.Others) + "\nYou will be notified when this is resolved, or if another problem becomes critical.",
		}
		if len(fresh) == len(s.Reasons) {
			news.title = s.Sentence // which counts the others, too
		}
		for i := range fresh {
			news.about = append(news.about, keyOf(&fresh[i]))
		}
	case !m.Alarmed.IsZero() && len(next.Problems) == 0:
		news = &message{title: "Resolved: no critical problems remain."}
		if len(rest) > 0 {
			news.text = "Remaining warnings:\n" + list(rest, 0)
		}
	}
	return next, news
}

// after gives what is known once people have got a message.
func (m Memory) after(news *message, now time.Time) Memory {
	m.Problems = maps.Clone(m.Problems)
	for _, key := range news.about {
		t := m.Problems[key]
		t.Notified = true
		m.Problems[key] = t
	}
	if m.Alarmed = now; len(news.about) == 0 {
		m.Alarmed = time.Time{}
	}
	return m
}

// sameNotifications reports whether people have heard the same.
func (m Memory) sameNotifications(other Memory) bool {
	return m.Alarmed.Equal(other.Alarmed) && maps.Equal(m.told(), other.told())
}

// notifiedOf reports whether people have heard of something of that kind that is not over.
func (m Memory) notifiedOf(kind health.ReasonKind) bool {
	for key, t := range m.Problems {
		if t.Notified && strings.HasPrefix(key, string(kind)+" ") {
			return true
		}
	}
	return false
}

func (m Memory) told() map[string]bool {
	all := map[string]bool{}
	for key, t := range m.Problems {
		if t.Notified {
			all[key] = true
		}
	}
	return all
}

// maxListed is how many reasons a message has.
const maxListed = 10

func list(reasons []health.Reason, others int) string {
	var b strings.Builder
	for i := range reasons[:min(len(reasons), maxListed)] {
		fmt.Fprintf(&b, "- %s\n", reasons[i].Text())
	}
	if more := len(reasons) + others - maxListed; more > 0 {
		fmt.Fprintf(&b, "- and %d more: run \"station health\"\n", more)
	}
	return b.String()
}
