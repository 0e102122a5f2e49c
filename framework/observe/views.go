// Package observe shows operators what a station is doing. Monitor records the kernel's events, and Views combines these records
// with those of other stations into health, stats, metrics, call listings and the change feed.
package observe

import (
	"context"
	"log/slog"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/observe/alert"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/observe/recorder"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/id"
)

// Options are the dependencies of Views. All fields except Data, RPC, Secrets, Checks and MoreMetrics are required.
type Options struct {
	Station id.Station
	Version string // version of the station binary
	Data    string // the data folder; if empty, free disk space is not checked and usage is not saved
	Shared  bool   // storage is shared, so the objects are not in the data folder
	Log     *slog.Logger

	Monitor   *Monitor
	Kernel    *kernel.Dispatcher
	Store     Store
	Budget    *luahost.Budget
	Machine   *health.Machine
	Plugins   Plugins
	Sources   Sources
	Cluster   Cluster
	RPC       *rpc.Endpoint // nil on a standalone station
	Listeners *events.Quota
	Secrets   map[string]string // the scripts' secrets, by name

	// Redaction returns the redaction rules that an object's script declares.
	Redaction func(ctx context.Context, object id.Object) (Redaction, error)
	// Checks report health problems in other parts of this station. They must not wait for an object or load one.
	Checks []func(ctx context.Context) []health.Reason
	// MoreMetrics holds functions that add metrics from components in higher layers.
	MoreMetrics []func(p *metrics.Page)
}

// Plugins reports on the plugin processes. *pluginhost.Host implements it.
type Plugins interface {
	// Plugins returns the results of the latest pings: the storage plugin first, then the transports in the configured order.
	Plugins() []pluginhost.Status
	Reports(ctx context.Context) []pluginhost.Report
}

// Sources is the part of *sources.Index that the views use.
type Sources interface {
	Count() int
	CheckInService(object id.Object) error
	Current(object id.Object) (s model.Source, isModule bool, err error)
}

// Cluster is the part of membership.Cluster that the views use.
type Cluster interface {
	HasLeader() bool
	Stations() []id.Station
	ActivePeers() []id.Station
	Home(object id.Object) id.Station
	Elsewhere(object id.Object) id.Station
	Health(plugins []pluginhost.Status) health.Health
	PeerReasons(responded func(id.Station) bool) []health.Reason
	AddMetrics(p *metrics.Page)
}

// Views computes the read-only views of a station and its cluster. It is safe for concurrent use.
type Views struct {
	Options
	started time.Time
	alerts  *alert.Alerts // nil if no alerts are configured
	status  cachedStatus

	gatherTopObjects gather[statsRequest, []id.Object]
	gatherSums       gather[statsRequest, *stats.Sums]
	gatherQueues     gather[[]id.Object, map[id.Object]int]
	gatherCalls      gather[callsRequest, []recorder.EndedCall]
	gatherHealth     gather[healthRequest, healthReport]
	changesAt        rpc.Func[id.Station, ChangesQuery, Changes]
}

// NewViews returns the views of a station and records the current time as the station's start time.
func NewViews(o Options) *Views {
	v := &Views{Options: o, started: time.Now()}
	v.gatherTopObjects = registerView(v, "/stats/top", v.localTopObjects)
	v.gatherSums = registerView(v, "/stats/sums", v.localSums)
	v.gatherQueues = registerView(v, "/queues", v.localQueues)
	v.gatherCalls = registerView(v, "/calls", v.localCalls)
	v.gatherHealth = registerView(v, "/health/reasons", v.localHealth)
	v.changesAt = rpc.Register(o.RPC, "/changes", v.localChanges)
	return v
}

// peerTimeout limits how long a view waits for another station.
const peerTimeout = time.Second

// gather returns the given stations' parts of a view. It omits the peers that do not respond in time.
type gather[Q, A any] func(ctx context.Context, stations []id.Station, q Q) map[id.Station]A

// registerView registers the function that computes this station's part of a view.
func registerView[Q, A any](v *Views, path string, local func(context.Context, Q) A) gather[Q, A] {
	call := rpc.Register(v.RPC, path, func(ctx context.Context, _ id.Station, q Q) (A, error) { return local(ctx, q), nil })
	return func(ctx context.Context, stations []id.Station, q Q) map[id.Station]A {
		peers, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		return rpc.Gather(stations, func(station id.Station) (A, bool) {
			if station == v.Station { // not subject to the timeout
				return local(ctx, q), true
			}
			part, err := call(peers, station, q)
			return part, err == nil
		})
	}
}
