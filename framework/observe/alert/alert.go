// Package alert notifies operators by email or webhook when a critical problem appears on a station or its cluster, and
// again when all problems are resolved. Each problem is reported once. The rules are in memory.go.
package alert

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/folder"
)

const (
	// Every is the interval between health checks. A Delay of less than a minute shortens both this interval and the takeover period.
	Every = 10 * time.Second
	// takeover is how long a station waits before it sends alerts, after starting or after taking over from another
	// station. During that time, the station learns which alerts its peers have sent.
	takeover = 3 * Every
	// rejectedPause is the time until the next attempt after every recipient has rejected an alert.
	rejectedPause = 15 * time.Minute
)

// FileName is the name of the file in a station's data folder that holds the alerting state. See Options.File.
const FileName = "alerts"

// Options configures Alerts. All fields except Delay are required.
type Options struct {
	Station  id.Station
	To       []string          // email addresses and webhook URLs
	Outgoing outgoing.Settings // settings for sending email
	Delay    time.Duration     // how long a problem must be critical before an alert is sent; 0 means one minute
	File     string            // records the sent alerts across restarts
	// Summarize returns the health summary, and the Memory of each other station that has alerts configured and
	// responds.
	Summarize func(ctx context.Context) (health.Summary, map[id.Station]Memory)
	Log       *slog.Logger
}

// Alerts sends notifications about critical problems. In a cluster, the responding station with the lowest ID sends
// them on behalf of all stations.
type Alerts struct {
	Options
	notifyingSince time.Time // when this station became the sender; zero if another station is the sender
	retry          time.Time // no alert is sent before this time; see rejectedPause

	sending  sync.WaitGroup // deliveries in progress
	outdated func()         // cancels delivery of the last message; nil until a message has been sent

	mu     sync.Mutex
	memory Memory
}

// New returns Alerts that resume from the state saved in o.File.
func New(o Options) *Alerts {
	o.Delay = cmp.Or(o.Delay, defaultDelay)
	a := &Alerts{Options: o}
	text, err := os.ReadFile(o.File)
	if err == nil {
		err = json.Unmarshal(text, &a.memory)
		a.memory.renameOldKinds()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Log.Warn("cannot read the alert state; alerts may be sent again", "error", err)
	}
	return a
}

// Memory returns the state that another station needs to take over.
func (a *Alerts) Memory() Memory {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.memory
}

// Run runs periodic health checks until ctx is done.
func (a *Alerts) Run(ctx context.Context) {
	defer a.sending.Wait()
	for ctx.Err() == nil {
		a.check(ctx)
		timeutil.Sleep(ctx, min(Every, a.Delay/6))
	}
}

func (a *Alerts) check(ctx context.Context) {
	summary, others := a.Summarize(ctx)
	now, memory := time.Now(), a.Memory()
	first := true
	for station, other := range others {
		first = first && a.Station < station
		if other.Judged.After(memory.Judged) {
			memory = other
		}
	}
	switch {
	case !first:
		a.notifyingSince = time.Time{}
		a.store(memory)
		return
	case a.notifyingSince.IsZero():
		a.notifyingSince = now
	}
	next, news := memory.evaluate(now, &summary, a.Delay)
	if news != nil && now.Sub(a.notifyingSince) >= min(takeover, a.Delay/2) && !now.Before(a.retry) && a.deliver(ctx, news) {
		next = next.after(news, now)
	}
	a.store(next)
}

// store updates the in-memory state, and writes it to disk if the set of sent alerts has changed.
func (a *Alerts) store(next Memory) {
	a.mu.Lock()
	same := a.memory.sameNotifications(next)
	a.memory = next
	a.mu.Unlock()
	if same {
		return
	}
	text, err := json.Marshal(next)
	if err == nil {
		err = folder.ReplaceFile(a.File, text)
	}
	if err != nil {
		a.Log.Warn("cannot save the alert state; alerts may be sent again after a restart", "error", err)
	}
}
