package server

import (
	"context"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/logs"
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
	if err := sources.Retry(ctx, func() (err error) { boot, err = store.Boot(ctx); return err }); err != nil {
		return nil, err
	}
	h := &Host{
		station: c.Station, Version: c.Version, Store: store, log: c.Log,
		member: c.member, data: c.Data,
		plugins: plugins, machine: health.NewMachine(plugins.Plugins), processors: newProcTuner(),
		budget: luahost.NewBudget(luahost.DefaultBudget), started: time.Now(), scheduler: scheduler.New(), endJobs: func() {},
	}
	h.monitor = observe.NewMonitor(func(object id.Object) string { return h.Sources.PathOf(object) })
	h.changes = h.monitor.Changes
	var err error
	if h.outgoing, err = outgoing.New(c.Settings.Outgoing); err != nil {
		return nil, err
	}
	o := kernel.Options{
		Station: c.Station, Store: store, Clock: hlc.NewClock(time.Now, boot.High),
		Log: c.Log, Limits: kernel.DefaultLimits(), Boot: boot.Number,
		Observer: h.monitor, Long: h.processors.Needed,
		Jobs: h.scheduler, Outgoing: h.outgoing,
	}
	if h.node != nil {
		o.Others = h.node
		o.Begin = func(ctx context.Context, object id.Object) error { return h.copies.StartEpoch(ctx, object) }
		o.Committed = func(commits []storage.Commit) { h.copies.Committed(commits) }
	}
	h.Kernel = kernel.New(o)
	h.budget.OnFull(h.Kernel.Shed)
	p := sources.Options{Kernel: h.Kernel, Store: store, Log: c.Log, Limits: luahost.DefaultLimits(), Settings: c.Settings, Folder: scripts, Changes: h.changes}
	p.RecordedCall = h.RecordedCall
	p.Limits.Budget = h.budget
	local := membership.Local{
		Station:  c.Station,
		Version:  c.Version,
		Folder:   clusterFolder(c.Data),
		Settings: c.Cluster,
		Load:     h.load,
		Restart:  func() { h.anew(errAnew) },
	}
	h.Cluster = &membership.Standalone{Local: local}
	if h.node != nil {
		h.copies = replication.New(replication.Options{
			Station: c.Station, Folder: filepath.Join(clusterFolder(c.Data), "aside"), Registry: h.node.Registry, Dispatch: h.Kernel, Store: store, Peers: h.node, Log: c.Log, Changes: h.changes,
			Finishing: h.scheduler.Finishing,
		})
		p.Registry, p.Founder, p.History = h.node.Registry, h.founds, h.node.Versions
		p.AwaitPeers = h.node.AwaitPeers
		h.Cluster = &membership.Member{Local: local, Node: h.node, Replicator: h.copies, MaxCallTime: h.Kernel.Limits.MaxTime}
	}
	h.Sources = sources.New(p)
	h.Jobs = &scheduler.Admin{
		Queue:     scheduler.Queue{Kernel: h.Kernel},
		Scheduler: h.scheduler,
		Store:     store,
		InService: h.Sources.CheckInService,
		Elsewhere: h.Cluster.Elsewhere,
		HasLeader: h.Cluster.HasLeader,
		Disabled:  h.outgoing.Off,
	}
	h.Reader = logs.New(store, h.Sources)
	if err := h.Sources.Open(ctx); err != nil {
		h.Close()
		return nil, err
	}
	h.unwatch = h.Sources.Watch(ctx)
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
	o := scheduler.Options{Queue: h.Jobs.Queue, Store: h.Store, Here: h.Cluster.IsHome, Outgoing: h.outgoing, Log: h.log, Grace: settleTime / 2}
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
	if err := h.Kernel.Close(end); err != nil {
		h.log.Warn("calls were still running at the end", "error", err)
	}
	h.outgoing.Close()
	h.budget.Close()
}
