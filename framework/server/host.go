package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/alert"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/scheduler"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// Host is the kernel as framework/api sees it. Its methods may run at the same time, and each
// takes its deadline from ctx. Nothing that they return depends on data that is not on disk yet.
//
// Every method that names an object gives errs.NotFound for one that is not in service, and errs.Invalid for malformed
// input. Source, Logs, Follow, Versions, Version, Diff and Metadata work for modules too, by the ids that they are kept
// under: lib_util_dates is lib/util/dates.lua.
type Host struct {
	*logs.Reader

	station  id.Station
	version  string
	dispatch *kernel.Dispatcher
	objects  *sources.Manager
	store    Store
	log      *slog.Logger
	changes  *changefeed.Feed
	streams  streams
	testing  chan struct{} // held while the tests of a script run
	trying   chan struct{} // held while a call is tried

	member                              // of its cluster
	copies      *replication.Replicator // of the data of objects; nil for a station on its own
	copier      sync.WaitGroup          // until copies has ended
	stopCopying context.CancelFunc
	data        string
	settings    cluster.Settings

	plugins    Plugins
	machine    *health.Machine
	processors *health.Processors
	failedJobs failedJobs
	alerts     *alert.Alerts // nil if nobody wants any
	calls      *metrics.Calls
	commits    *metrics.Commits
	budget     *luahost.Budget
	started    time.Time
	outgoing   *outgoing.Client
	scheduler  *scheduler.Scheduler
	endJobs    func() // waits for the jobs that run, and starts no others
	unwatch    func() // ends the watch of the scripts folder
}

// Program gives the version of the station's program.
func (h *Host) Program() string { return h.version }

// Invoke runs one call.
func (h *Host) Invoke(ctx context.Context, c model.Call) (model.Result, error) {
	r, err := h.dispatch.Invoke(ctx, c)
	if err != nil {
		return model.Result{}, h.outward(err, c)
	}
	return r, nil
}

// outward gives an error as the caller may see it: what is wrong in a script is for those who may see the source, and a
// script's own fail answers as it was told. What is the station's own fault is logged here.
func (h *Host) outward(err error, c model.Call) error {
	e := *errs.From(err)
	level := slog.LevelDebug // what the caller did, or what the supervisor says once for all calls
	if kernel.Grave(&e) {
		level = slog.LevelWarn
	}
	if model.QuotesPath(&e) {
		err = errors.New(e.CodeOf())
	}
	h.log.Log(context.Background(), level, "call failed", "object", c.Object, "method", c.Method, "request_id", c.RequestID, "code", e.CodeOf(), "error", err)
	if !c.Caller.Has(id.RoleOperator) || e.Kind == errs.Refused {
		e.Line, e.Traceback = 0, ""
	}
	if !c.Caller.Has(id.RoleOperator) && (e.Kind == errs.Script || e.Kind == errs.Source) {
		e.Message = "The object's script failed. Its log says why, under the request id " + c.RequestID + "."
	}
	return &e
}

// Objects lists the objects in service, in the order of their ids, and says whether others follow. A limit of 0 means all.
func (h *Host) Objects(q storage.ObjectsQuery) (page []model.Source, more bool) {
	return h.objects.Page(q)
}

// Site gives the object that is the site of a host name; empty if none is.
func (h *Host) Site(ctx context.Context, name string) (id.Object, error) {
	return h.objects.Site(ctx, name)
}

// Declared gives what the script of an object says of itself, for which it may have to be loaded. One that does not load,
// or is out of service by now, says nothing.
func (h *Host) Declared(ctx context.Context, object id.Object) (*sources.Declared, error) {
	s, err := h.objects.Find(object)
	if err != nil {
		return &sources.Declared{}, nil //nolint:nilerr // see above
	}
	return h.objects.Declared(ctx, s.Script)
}

// State reads an object's state as it is between two of its calls, and says whether other rows follow.
func (h *Host) State(ctx context.Context, q model.StateQuery) (page []model.StateRow, more bool, err error) {
	return h.dispatch.State(ctx, q)
}

// Plugins says how the station's plugins are, the asking one among them: storage first, then transports in
// the order of the configuration. It asks nobody: what it says was learnt from the last pings.
func (h *Host) Plugins() []pluginhost.Status { return h.plugins.Plugins() }

// Health says whether the station has what it needs to answer calls. It costs as little as Plugins, and
// writes nothing. That it answers at all says that the kernel is alive.
func (h *Host) Health() health.Health {
	if h.node == nil {
		return health.Of(h.Plugins(), plugin.Health{OK: true})
	}
	is := health.Of(h.Plugins(), h.node.Health())
	if h.node.Excluded() { // it answers, but not as a station of the cluster
		is.Checks[2].Minor = false
	}
	copied := health.Check{Name: health.CheckCopies}
	if c := h.copies.SyncProgress(); !c.Done {
		copied.Problem = fmt.Sprintf("The station has synced %d of %d objects that changed on its peers.", c.Copied, c.Objects)
		if len(c.Waits) > 0 {
			copied.Problem += fmt.Sprintf(" It waits for %q to say what has changed there. If that lasts, compare their versions with \"station members\".", c.Waits)
		}
	}
	is.Checks = append(is.Checks, copied)
	return is
}
