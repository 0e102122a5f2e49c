package server

import (
	"context"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/scheduler"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Store is the storage that a station runs on, as *pluginhost.Storage gives it.
type Store interface {
	kernel.Store
	sources.Store
	sources.Importer
	Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error)
	State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error)
	Files(ctx context.Context, q storage.FilesQuery) ([]storage.File, error)
	Sizes(ctx context.Context, objects []id.Object) ([]int64, error)
	Export(ctx context.Context, object id.Object) (io.ReadCloser, error)
}

// Plugins tells how the plugins of a station are, as *pluginhost.Host does.
type Plugins interface {
	Plugins() []pluginhost.Status
	Reports(ctx context.Context) []pluginhost.Report
}

// settleTime is how long the calls that are left may take at the end, after the transports have drained.
const settleTime = 10 * time.Second

// Open brings the scripts of a station into service. It starts no plugin and listens nowhere: of the configuration only
// Station, Version, Log and Settings count. ctx ends the watch of the scripts folder. The caller closes the Host.
func Open(ctx context.Context, c Config, scripts *scriptdir.Folder, store Store, plugins Plugins) (*Host, error) {
	var boot storage.Boot
	if err := sources.Persist(ctx, func() (err error) { boot, err = store.Boot(ctx); return err }); err != nil {
		return nil, err
	}
	h := &Host{
		station: c.Station, version: c.Version, store: store, log: c.Log, changes: new(changefeed.Feed), streams: newStreams(),
		testing: make(chan struct{}, TestRuns), trying: make(chan struct{}, mostTries()),
		member: c.member, data: c.Data, settings: c.Cluster,
		plugins: plugins, machine: health.NewMachine(plugins.Plugins), processors: health.NewProcessors(), calls: metrics.NewCalls(), commits: metrics.NewCommits(),
		budget: luahost.NewBudget(luahost.DefaultBudget), started: time.Now(), scheduler: scheduler.New(), endJobs: func() {},
	}
	var err error
	if h.outgoing, err = outgoing.New(c.Settings.Outgoing); err != nil {
		return nil, err
	}
	o := kernel.Options{
		Station: c.Station, Store: store, Clock: hlc.NewClock(time.Now, boot.High),
		Log: c.Log, Limits: kernel.DefaultLimits(), Boot: boot.Number,
		Calls: h.calls, Figures: stats.New(), Commits: h.commits, Long: h.processors.Needed, PathOf: func(object id.Object) string { return h.objects.PathOf(object) },
		Jobs: h.scheduler, Outgoing: h.outgoing, Changes: h.changes,
	}
	if h.node != nil {
		o.Others = h.node
		o.Begin = func(ctx context.Context, object id.Object) error { return h.copies.StartEpoch(ctx, object) }
		o.Committed = func(commits []storage.Commit) { h.copies.Committed(commits) }
	}
	h.dispatch = kernel.New(o)
	h.budget.OnFull(h.dispatch.Shed)
	p := sources.Options{Dispatch: h.dispatch, Store: store, Log: c.Log, Limits: luahost.DefaultLimits(), Settings: c.Settings, Folder: scripts}
	p.Limits.Budget = h.budget
	if h.node != nil {
		h.copies = replication.New(replication.Options{
			Station: c.Station, Folder: filepath.Join(clusterFolder(c.Data), "aside"), Registry: h.node.Registry, Dispatch: h.dispatch, Store: store, Peers: h.node, Log: c.Log, Changes: h.changes,
			Finishing: h.scheduler.Finishing,
		})
		p.Registry, p.Founder, p.History = h.node.Registry, h.founds, h.node.Versions
	}
	h.objects = sources.New(p)
	h.Reader = logs.New(store, h.objects)
	if err := h.objects.Open(ctx); err != nil {
		h.Close()
		return nil, err
	}
	h.unwatch = h.objects.Watch(ctx)
	if h.copies != nil {
		h.copy(ctx)
	}
	if !h.outgoing.Off {
		h.act(ctx)
	}
	return h, nil
}

// act has objects act by themselves until ctx ends.
func (h *Host) act(ctx context.Context) {
	ctx, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	o := scheduler.Options{Dispatch: h.dispatch, Store: h.store, Here: h.actsHere, Outgoing: h.outgoing, Log: h.log, Grace: settleTime / 2}
	if h.data != "" {
		o.Notes = filepath.Join(h.data, "running-jobs")
	}
	go func() {
		defer close(done)
		h.scheduler.Run(ctx, o)
	}()
	h.endJobs = sync.OnceFunc(func() {
		stop()
		select {
		case <-done:
		case <-time.After(settleTime): // what still runs is as if it had not begun, and runs at the next start
		}
	})
}

// actsHere reports whether this station runs the jobs of an object at this moment. One that is cut off from the others leaves
// them to these.
func (h *Host) actsHere(object id.Object) bool {
	return h.node == nil || h.node.IsHome(object)
}

// copy copies the data of objects between stations until Close: what the last calls change is copied too.
func (h *Host) copy(ctx context.Context) {
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	h.stopCopying = stop
	h.copier.Go(func() {
		if err := h.copies.Run(run); err != nil {
			h.log.Error("replication has stopped because storage cannot list the objects; restart the station", "error", err)
		}
	})
}

// flushTime is how long a station that stops goes on sending what the others lack.
const flushTime = 2 * time.Second

// flush has the other stations get what the last calls and jobs have changed: they may go on with the objects.
func (h *Host) flush() {
	h.endJobs()
	ctx, cancel := context.WithTimeout(context.Background(), flushTime)
	defer cancel()
	h.copies.Flush(ctx)
}

// Close lets the calls that run finish, for a while. Storage must still be there.
func (h *Host) Close() {
	if h.unwatch != nil {
		h.unwatch()
	}
	h.endJobs()
	if h.stopCopying != nil {
		h.stopCopying()
	}
	h.copier.Wait()
	end, cancel := context.WithTimeout(context.Background(), settleTime)
	defer cancel()
	if err := h.dispatch.Close(end); err != nil {
		h.log.Warn("calls were still running at the end", "error", err)
	}
	h.outgoing.Close()
	h.budget.Close()
}
