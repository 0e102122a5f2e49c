package server

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/backup/recovery"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/id"
)

func (s *Server) createScheduler() {
	o := scheduler.Options{NoJobs: s.outgoing.Off, Grace: finishTime / 2}
	if s.config.shards != nil {
		o.Owns = s.config.shards.Owns
	}
	if !o.NoJobs && s.config.Data != "" {
		o.RunningJobsFile = filepath.Join(s.config.Data, "running-jobs")
	}
	s.scheduler = scheduler.New(o)
	s.scheduler.FitMemory(s.config.requestMemory)
}

func (s *Server) createJobAdmin() {
	s.Jobs = &scheduler.Admin{
		Queue:     scheduler.Queue{Kernel: s.Kernel},
		Scheduler: s.scheduler,
		Store:     s.store,
		InService: func(object id.Object) error { return s.Sources.CheckInService(object) }, // the sources are created next
		Elsewhere: s.Cluster.Elsewhere,
		HasLeader: s.Cluster.HasLeader,
		Disabled:  s.outgoing.Off,
	}
}

func (s *Server) attachScheduler() {
	courier := &scheduler.Courier{Kernel: s.Kernel, Instances: s.Instances, AwaitBackups: s.Backups.AwaitCuts}
	switch {
	case s.member != nil:
		courier.Connect(s.peers, s.Cluster.Home, s.member.Replicator.AwaitReplicaUnlessJoining)
	case s.shared != nil: // the database has replicated each commit
		courier.Connect(s.peers, s.Cluster.Home, func(context.Context, id.Object) error { return nil })
	}
	d := scheduler.Dependencies{
		Queue:            s.Jobs.Queue,
		Store:            s.store,
		IsHome:           s.Cluster.IsHome,
		MaintainInstance: s.Instances.Maintain,
		Outgoing:         s.sender(),
		Courier:          courier,
		Log:              s.log,
	}
	if s.Jobs.Disabled {
		d.MaintainInstance = s.Instances.ProcessMarks // nothing expires
	}
	s.scheduler.Attach(d)
}

// startJobs runs the scheduler until ctx ends or stopJobs is called.
func (s *Server) startJobs(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		var measuring sync.WaitGroup
		measuring.Go(func() { s.Jobs.MeasureDelays(ctx, s.log) })
		s.scheduler.Run(ctx)
		measuring.Wait()
	}()
	s.stopJobs = sync.OnceFunc(func() {
		cancel()
		select {
		case <-done:
		case <-time.After(finishTime): // an unfinished job runs again at the next startup
		}
	})
	return s.stopJobs
}

// checkJobs reports the jobs that are disabled, paused, failed or late.
func (s *Server) checkJobs(ctx context.Context) (all []health.Reason) {
	if s.config.Recovery.Stage == recovery.Rehearsal {
		all = append(all, health.Reason{
			Kind:    health.ReasonJobsOff,
			Grade:   health.Warning,
			Problem: "The station was recovered and is in rehearsal, so jobs, outgoing requests, emails and backups are disabled.",
			Advice:  `To replace the old server, stop both stations, and run "station recover --take-over" in this station's folder.`,
		})
	} else if s.Jobs.Disabled {
		all = append(all, health.Reason{
			Kind:    health.ReasonJobsOff,
			Grade:   health.Warning,
			Problem: s.Jobs.DisabledReason(),
			Advice:  "Restart it without no_jobs, unless you are inspecting a copy.",
		})
	}
	problems, err := s.Jobs.Problems(ctx)
	all = append(all, s.unchecked("for paused and failed jobs", err)...)
	for object, p := range problems {
		if p.Paused {
			all = append(all, health.PausedJobsReason(object))
		}
		if p.Failed > 0 {
			all = append(all, health.JobsReason(object, p.Failed, p.Since))
		}
		if q := p.Stuck; q != nil {
			all = append(all, health.MessagesReason(object, q.Job, q.Length, q.GaveUp))
		}
	}
	for _, d := range s.Jobs.Delays() {
		all = append(all, health.LateReasons(d.Object, d.Waited, d.Held)...)
	}
	for _, f := range s.Jobs.FailingSends() {
		all = append(all, sendsReason(f))
	}
	return health.GroupInstances(all)
}

// sendsReason reports a script's failing requests or emails. That is only a warning, because visitors can cause it.
func sendsReason(f scheduler.FailingSends) health.Reason {
	server := cmp.Or(f.Host, "a server with a secret address")
	what, last := "background requests", fmt.Sprintf("%s responded with status %d", server, f.Status)
	switch {
	case f.Mail:
		what, last = "emails", "the mail server did not accept an email"
	case f.Status == 0:
		last = "a request to " + server + " got no complete response"
	}
	return health.Reason{
		Kind: health.ReasonRequests, Grade: health.Warning, Object: f.Script, Since: f.Since, Weight: uint64(f.Failed),
		Problem: fmt.Sprintf("%d of the last %d %s of %s failed permanently. Most recently, %s.", f.Failed, f.Total, what, f.Script, last),
		Advice:  health.ErrorsAdvice(f.Script),
	}
}

func (s *Server) addJobMetrics(p *metrics.Page) {
	var longest time.Duration
	for _, d := range s.Jobs.Delays() {
		longest = max(longest, d.Waited)
	}
	p.Gauge("station_jobs_delay_seconds", "Time that the oldest due job or undelivered message has waited.", longest.Seconds())
	stats := s.scheduler.Stats()
	for kind, u := range stats.Slots {
		p.Gauge("station_job_slots", "Slots that scripts share for their jobs.", float64(u.Slots), "kind", kind)
		p.Gauge("station_job_slots_used", "Slots that jobs hold.", float64(u.Used), "kind", kind)
		p.Gauge("station_job_slots_waiting", "Objects that wait for a slot.", float64(u.Waiting), "kind", kind)
	}
	p.Counter("station_stream_batches_total", "Batches that chunk functions have committed.", float64(stats.Batches))
	p.Counter("station_requests_interrupted_total", "Long requests that a stop, a move or a restore ended.", float64(stats.Interrupted))
}
