package server

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/observe/alert"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// longWait is how long a call waits for its turn until people hear of it.
	longWait = time.Second
	// An object that fails is bad if at least one in badShare of its calls does, or so many that somebody misses what they were for.
	badShare, badErrors = 10, 10
	// maxQuoted is how many bytes of somebody else's text stand in a reason.
	maxQuoted = 300
)

const reasonsPath = "/health/reasons"

// told is what a station says of itself and its objects.
type told struct {
	Reasons []health.Reason `json:"reasons"`
	Alerts  *alert.Memory   `json:"alerts"` // nil without alerts
}

// tell answers a station that wants to know how all are.
func (h *Host) tell(ctx context.Context) told {
	t := told{Reasons: h.ownReasons(ctx)}
	if h.alerts != nil {
		memory := h.alerts.Memory()
		t.Alerts = &memory
	}
	return t
}

// Summary says whether all is well, on all stations of the cluster.
func (h *Host) Summary(ctx context.Context) health.Summary {
	s, _ := h.look(ctx)
	return s
}

// look gives the Summary, and what the other stations know that have alerts.
func (h *Host) look(ctx context.Context) (health.Summary, map[id.Station]alert.Memory) {
	stations := append([]id.Station{h.station}, h.Cluster.ActivePeers()...)
	answers := askAll(ctx, h, stations, reasonsPath, struct{}{}, func(struct{}) told { return h.tell(ctx) })
	reasons := h.Cluster.PeerReasons(func(station id.Station) bool {
		_, ok := answers[station]
		return ok
	})
	memories := map[id.Station]alert.Memory{}
	for station, t := range answers {
		reasons = append(reasons, t.Reasons...)
		if t.Alerts != nil && station != h.station {
			memories[station] = *t.Alerts
		}
	}
	return health.Summarize(reasons), memories
}

// ownReasons gives what is not well on this station, and with the objects that run here. It waits for no object, and wakes none.
func (h *Host) ownReasons(ctx context.Context) []health.Reason {
	all := health.Reasons(h.Health())
	if h.data != "" {
		disk, err := h.Disk(ctx)
		all = append(all, health.DiskReasons(disk, err)...)
	}
	all = append(all, health.BusyReasons(h.machine.Busy(ctx))...)
	all = append(all, h.callReasons()...)
	all = append(all, h.jobReasons(ctx)...)
	all = append(all, h.scriptReasons()...)
	for i := range all {
		r := &all[i]
		if r.Station = h.station; r.Kind == health.ReasonCluster && !h.Cluster.HasLeader() { // no job runs, and nobody can save
			r.Grade = health.Bad
		}
	}
	return all
}

// callReasons names objects whose calls fail, have failed or wait, or whose mails were refused.
func (h *Host) callReasons() (all []health.Reason) {
	now := time.Now()
	for object, f := range h.monitor.Failures(now) {
		if f.Calls.Count > 0 {
			all = append(all, h.errorReason(now, object, f.Version, &f.Calls))
		}
		if m := &f.Emails; m.Count > 0 {
			r := health.MailReason(object, m.Count, m.First, m.Last, now, f.EmailReason)
			if now.Sub(m.Last) < stats.FailingTime {
				r.Grade = health.Bad
			}
			all = append(all, r)
		}
	}
	for _, u := range h.Kernel.Backlogs(now.Add(-longWait)) {
		all = append(all, health.Reason{
			Kind: health.ReasonWaiting, Grade: health.Warning, Object: u.Object, Since: u.Oldest, Weight: uint64(u.Calls),
			Problem: fmt.Sprintf("Calls of %s wait for their turn: %d now, the first for %.1f seconds.", u.Object, u.Calls, now.Sub(u.Oldest).Seconds()),
			Advice:  fmt.Sprintf("\"station calls %s\" says which calls take long.", u.Object),
		})
	}
	return all
}

// errorReason says how often the newest version of an object has failed: in the last minutes, or else in the last day.
func (h *Host) errorReason(now time.Time, object id.Object, version uint64, e *stats.Streak) health.Reason {
	if now.Sub(e.Last) >= stats.FailingTime {
		return health.EarlierReason(object, e.Count, e.First, e.Last, now)
	}
	r := health.Reason{Kind: health.ReasonErrors, Grade: health.Bad, Object: object, Since: e.Failing}
	many := "Calls or jobs"
	if n := h.monitor.Stats.OfVersion(stats.NewWindow(now.Add(-stats.FailingTime), now), object, version); n.Errors > 0 { // else too many objects were called to keep the figures of each
		many, r.Weight = fmt.Sprintf("%d of %d calls and jobs", n.Errors, n.Calls), n.Errors
		if n.Errors < badErrors && n.Errors*badShare < n.Calls {
			r.Grade = health.Warning
		}
	}
	r.Problem = fmt.Sprintf("%s of %s failed in the last %.0f minutes.", many, object, stats.FailingTime.Minutes())
	r.Advice = health.ErrorsAdvice(object)
	return r
}

// jobReasons names objects with jobs that failed permanently.
func (h *Host) jobReasons(ctx context.Context) (all []health.Reason) {
	list, err := h.Jobs.FailedJobs(ctx)
	if err != nil { // storage is not well then, which is a reason of its own
		h.log.Debug("not all failed jobs are known", "error", err)
	}
	for object, seen := range list {
		many, them := "A job", "it"
		if seen.Count > 1 {
			many, them = fmt.Sprintf("%d jobs", seen.Count), "them"
		}
		all = append(all, health.Reason{
			Kind: health.ReasonJobs, Grade: health.Bad, Object: object, Since: seen.Since, Weight: uint64(seen.Count),
			Problem: fmt.Sprintf("%s of %s failed permanently, the last one: %s: %s", many, object, seen.Title, health.Ended(seen.Error)),
			Advice:  fmt.Sprintf("Run \"station jobs retry %s\", or \"station jobs cancel %[1]s\" to forget %s.", object, them),
		})
	}
	return all
}

// scriptReasons names objects and modules that do not run what their files hold.
func (h *Host) scriptReasons() (all []health.Reason) {
	for object, t := range h.Sources.SourceErrors() {
		r := health.Reason{Kind: health.ReasonScript, Grade: health.Warning, Object: object, Since: t.Time}
		serves := fmt.Sprintf("version %d goes on", t.Serving)
		if t.Serving == 0 {
			r.Grade, serves = health.Bad, "no version runs"
		}
		at := t.File
		if t.Line > 0 {
			at = fmt.Sprintf("%s:%d", t.File, t.Line)
		}
		r.Problem = fmt.Sprintf("The file of %s is not in service (%s), and %s: %s: %s", object, t.Kind, serves, at, health.Ended(textutil.Clip(t.Message, maxQuoted)))
		all = append(all, r)
	}
	return all
}

// watch notices busy processors, and tells people how all is. end stops that.
func (h *Host) watch(ctx context.Context, alerts []string) (end func()) {
	ctx, stop := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { h.machine.Watch(ctx) })
	if len(alerts) > 0 && !h.outgoing.Off {
		h.alerts = alert.New(alert.Options{
			Station: h.station, To: alerts, Outgoing: h.outgoing.Settings, File: filepath.Join(h.data, "alerts"), Summarize: h.look, Log: h.log,
		})
		tasks.Go(func() { h.alerts.Run(ctx) })
	}
	return func() { stop(); tasks.Wait() }
}

// Disk says how much room there is where the data folder is.
func (h *Host) Disk(ctx context.Context) (health.Disk, error) { return health.MeasureDisk(ctx, h.data) }
