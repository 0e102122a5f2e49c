package scheduler

import (
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	keptOutcomes = 10        // per script, for its requests and again for its emails
	outcomeTime  = time.Hour // how long an outcome counts
	minFailures  = 3         // fewer are not reported, even if nothing has succeeded
	hostSize     = 100       // maximum size of a reported host, in bytes
)

// FailingSends describes a script whose recent requests, or recent emails, have mostly failed permanently.
type FailingSends struct {
	Script        id.Object
	Mail          bool // emails rather than requests
	Failed, Total int
	Since         time.Time // of the first failure that counts
	Host          string    // of the last failed request; empty if it is a secret
	Status        int       // of the last failed request; 0 without a complete response
}

// outcomes tracks how the recent requests and emails of each script have ended. Instances count for their script.
type outcomes struct {
	mu     sync.Mutex
	of     map[outcomeKey][]sendOutcome // oldest first
	pruned time.Time
}

type outcomeKey struct {
	script id.Object
	mail   bool
}

type sendOutcome struct {
	at     time.Time
	failed bool
	host   string
	status int
}

// add records an attempt to send a job's request or email, unless it will be retried. after is as for noteOf.
func (o *outcomes) add(now time.Time, object id.Object, before, after *jobs.Job, status int, failed error) {
	if !isOver(after) {
		return
	}
	one := sendOutcome{at: now, failed: failed != nil, status: status}
	if one.failed && before.Send != nil {
		one.host = hostOf(before.Send.URL.String())
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if now.Sub(o.pruned) > outcomeTime { // forgets deleted scripts, even if health is never requested
		o.prune(now)
	}
	key := outcomeKey{object.Script(), before.Mail != nil}
	o.of[key] = append(o.of[key], one)
	o.of[key] = slices.Delete(o.of[key], 0, max(0, len(o.of[key])-keptOutcomes))
}

// hostOf returns the host and port of an address, or an empty string if they are part of a secret.
func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return strings.Clone(textutil.Clip(u.Host, hostSize))
}

// prune drops the outcomes that no longer count. The caller holds o.mu.
func (o *outcomes) prune(now time.Time) {
	o.pruned = now
	for key, all := range o.of {
		o.of[key] = slices.DeleteFunc(all, func(one sendOutcome) bool { return now.Sub(one.at) > outcomeTime })
		if len(o.of[key]) == 0 {
			delete(o.of, key)
		}
	}
}

func (o *outcomes) failing(now time.Time) (failing []FailingSends) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.prune(now)
	for key, all := range o.of {
		failed := slices.DeleteFunc(slices.Clone(all), func(one sendOutcome) bool { return !one.failed })
		if len(failed) < minFailures || 2*len(failed) <= len(all) {
			continue
		}
		last := failed[len(failed)-1]
		failing = append(failing, FailingSends{
			Script: key.script, Mail: key.mail, Failed: len(failed), Total: len(all), Since: failed[0].at,
			Host: last.host, Status: last.status,
		})
	}
	return failing
}

// FailingSends returns the scripts in service whose recent requests or emails on this station have mostly failed permanently.
func (a *Admin) FailingSends() []FailingSends {
	return slices.DeleteFunc(a.Scheduler.outcomes.failing(time.Now()), func(f FailingSends) bool { return a.InService(f.Script) != nil })
}
