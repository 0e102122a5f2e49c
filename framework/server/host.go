package server

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/framework/observe/alert"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/scheduler"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/id"
)

// Host is the kernel as framework/api sees it. Its methods may run at the same time, and each
// takes its deadline from ctx. Nothing that they return depends on data that is not on disk yet.
//
// Every method that names an object gives errs.NotFound for one that is not in service, and errs.Invalid for malformed
// input. Source, Logs, Follow, Versions, Version, Diff and Metadata work for modules too, by the ids that they are kept
// under: lib_util_dates is lib/util/dates.lua.
type Host struct {
	*logs.Reader

	station id.Station
	Version string
	Kernel  *kernel.Dispatcher
	Sources *sources.Manager
	Jobs    *scheduler.Admin
	Cluster membership.Cluster
	Store   Store
	log     *slog.Logger
	changes *changefeed.Feed

	member                              // of its cluster
	copies      *replication.Replicator // of the data of objects; nil for a station on its own
	copier      sync.WaitGroup          // until copies has ended
	stopCopying context.CancelFunc
	data        string

	plugins    Plugins
	machine    *health.Machine
	processors *procTuner
	alerts     *alert.Alerts // nil if nobody wants any
	monitor    *observe.Monitor
	budget     *luahost.Budget
	started    time.Time
	outgoing   *outgoing.Client
	scheduler  *scheduler.Scheduler
	endJobs    func() // waits for the jobs that run, and starts no others
	unwatch    func() // ends the watch of the scripts folder
}

// Plugins says how the station's plugins are, the asking one among them: storage first, then transports in
// the order of the configuration. It asks nobody: what it says was learnt from the last pings.
func (h *Host) Plugins() []pluginhost.Status { return h.plugins.Plugins() }

// Health returns the readiness checks. It does no I/O.
func (h *Host) Health() health.Health { return h.Cluster.Health(h.Plugins()) }
