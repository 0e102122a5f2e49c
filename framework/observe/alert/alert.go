// Package alert tells people by mail or at a URL when a station or its cluster turns bad, once, and when all is well again.
// memory.go has the rules for what is told when.
package alert

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/folder"
)

const (
	// Every is the time between two looks.
	Every = 10 * time.Second
	// takeover is how long a station waits until it tells in place of another one, or after its start. Until then it learns what
	// others have told.
	takeover = 3 * Every
	// rejectedPause is the time until the next attempt after every recipient has rejected an alert.
	rejectedPause = 15 * time.Minute
)

// Options say who is told what. All are required.
type Options struct {
	Station  id.Station
	To       []string          // mail addresses and URLs
	Outgoing outgoing.Settings // with which mails are sent
	File     string            // keeps what was told while the station is off
	// Summarize says whether all is well, and what the other stations know that have alerts and answer.
	Summarize func(ctx context.Context) (health.Summary, map[id.Station]Memory)
	Log       *slog.Logger
}

// Alerts tells people how all is. In a cluster the first of the stations that answer does so, for all.
type Alerts struct {
	Options
	notifyingSince time.Time // since when this station tells; zero if another one does
	retry          time.Time // no alert is sent before this time; see rejectedPause

	sending  sync.WaitGroup // of messages to all
	outdated func()         // ends the attempts to send the last message; nil before the first one

	mu     sync.Mutex
	memory Memory
}

// New gives Alerts that know what was told before the station was stopped.
func New(o Options) *Alerts {
	a := &Alerts{Options: o}
	text, err := os.ReadFile(o.File)
	if err == nil {
		err = json.Unmarshal(text, &a.memory)
		a.memory.renameOldKinds()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Log.Warn("it is not known which alerts were sent before the station was stopped: they may come again", "error", err)
	}
	return a
}

// Memory gives what other stations must know to go on in place of this one.
func (a *Alerts) Memory() Memory {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.memory
}

// Run looks again and again until ctx ends.
func (a *Alerts) Run(ctx context.Context) {
	defer a.sending.Wait()
	for ctx.Err() == nil {
		a.check(ctx)
		select {
		case <-ctx.Done():
		case <-time.After(Every):
		}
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
	next, news := memory.evaluate(now, &summary)
	if news != nil && now.Sub(a.notifyingSince) >= takeover && !now.Before(a.retry) && a.deliver(ctx, news) {
		next = next.after(news, now)
	}
	a.store(next)
}

// store notes what is known now, and writes it to disk if people have heard something.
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
		a.Log.Warn("the station cannot note which alerts were sent: after a restart they may come again", "error", err)
	}
}
