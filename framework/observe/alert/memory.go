package alert

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/observe/health"
)

const (
	// defaultDelay is the default value of Options.Delay.
	defaultDelay = time.Minute
	// calm is how long a problem must be absent before it counts as resolved.
	calm = 10 * time.Minute
	// between is the minimum interval between alerts about new problems, until all problems are resolved.
	between = 15 * time.Minute
)

// Memory records the problems that trigger alerts, and which of them have been reported. A Memory is immutable.
type Memory struct {
	Judged   time.Time          `json:"judged"`           // time of the last check; the most recent Memory wins
	Alarmed  time.Time          `json:"alarmed,omitzero"` // time of the last alert; zero once all problems were reported as resolved
	Problems map[string]problem `json:"troubles"`         // keyed by kind and subject
}

type problem struct {
	Since    time.Time `json:"since"`
	Seen     time.Time `json:"seen"` // when the problem was last seen
	Notified bool      `json:"told"`
}

// message is an alert as the recipients see it.
type message struct {
	title, text string
	about       []string // keys of Memory.Problems; empty if the message says that all problems are resolved
}

// keyOf returns a problem's key in Memory.Problems. A problem has one key as a warning and another once it is critical, so that the
// escalation triggers a new alert.
func keyOf(r *health.Reason) string {
	key := string(r.Kind) + " " + health.Subject(r)
	if r.Grade != health.Critical {
		key += " " + string(r.Grade)
	}
	return key
}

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

// evaluate returns the next Memory for the health summary s, and the message to send, if any.
func (m Memory) evaluate(now time.Time, s *health.Summary, delay time.Duration) (next Memory, news *message) {
	next = Memory{Judged: now, Alarmed: m.Alarmed, Problems: map[string]problem{}}
	if !now.After(m.Judged) { // the last check was made by a station whose clock is ahead
		next.Judged = m.Judged.Add(time.Nanosecond)
	}
	blind := now.Sub(m.Judged) > takeover // after a gap in the checks, the duration of each problem is unknown
	var fresh, rest []health.Reason
	for _, r := range s.Reasons {
		if !r.Alerts() {
			rest = append(rest, r)
			continue
		}
		t, known := m.Problems[keyOf(&r)]
		if !known || blind && !t.Notified {
			t.Since = now
		}
		t.Seen = now
		t.Notified = t.Notified || s.Others > 0 && m.notifiedOf(r.Kind) // the entries in a truncated list can change with every check
		next.Problems[keyOf(&r)] = t
		if !t.Notified && now.Sub(t.Since) >= delay {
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
			news.title = s.Sentence // this sentence also counts the unlisted reasons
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

// after returns the updated Memory after a message has been delivered.
func (m Memory) after(news *message, now time.Time) Memory {
	m.Problems = maps.Clone(m.Problems)
	for _, key := range news.about {
		t := m.Problems[key]
		t.Notified = true
		m.Problems[key] = t
	}
	m.Alarmed = now
	if len(news.about) == 0 {
		m.Alarmed = time.Time{}
	}
	return m
}

// sameNotifications reports whether m and other record the same sent alerts.
func (m Memory) sameNotifications(other Memory) bool {
	return m.Alarmed.Equal(other.Alarmed) && maps.Equal(m.notified(), other.notified())
}

// notifiedOf reports whether an unresolved problem of the given kind has been reported.
func (m Memory) notifiedOf(kind health.ReasonKind) bool {
	for key, t := range m.Problems {
		if t.Notified && strings.HasPrefix(key, string(kind)+" ") {
			return true
		}
	}
	return false
}

func (m Memory) notified() map[string]bool {
	all := map[string]bool{}
	for key, t := range m.Problems {
		if t.Notified {
			all[key] = true
		}
	}
	return all
}

// maxListed is the maximum number of reasons in a message.
const maxListed = 10

func list(reasons []health.Reason, others int) string {
	var b strings.Builder
	for i := range reasons[:min(len(reasons), maxListed)] {
		fmt.Fprintf(&b, "- %s\n", strings.ReplaceAll(reasons[i].Text(), "<", "‹")) // a key or a file name must not become a chat's markup
	}
	if more := len(reasons) + others - maxListed; more > 0 {
		fmt.Fprintf(&b, "- and %d more: run \"station health\"\n", more)
	}
	return b.String()
}
