// Package observe shows operators what a station is doing. Monitor records the kernel's events, and Views combines these records
// with those of other stations into health, stats, metrics, call listings and the change feed.
package observe

import (
	"context"
	"log/slog"
	"time"

	"github.com/dbbasic/station/framework/internal/fanout"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/observe/alert"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/id"
)

// Options are the dependencies of Views. All fields except Data, Secrets, Checks and MoreMetrics are required.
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
	Request(ctx context.Context, to id.Station, path string, request, response any) error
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
}

// NewViews returns the views of a station and records the current time as the station's start time.
func NewViews(o Options) *Views { return &Views{Options: o, started: time.Now()} }

// The paths on which stations serve their local part of a view.
const (
	topObjectsPath = "/stats/top"
	sumsPath       = "/stats/sums"
	queuesPath     = "/queues"
	changesPath    = "/changes"
	callsPath      = "/calls"
	healthPath     = "/health/reasons"
)

// PeerHandlers returns the handlers for view requests from other stations, keyed by path.
func (v *Views) PeerHandlers() map[string]fanout.Handler {
	return map[string]fanout.Handler{
		topObjectsPath: peerHandler(v.localTopObjects),
		sumsPath:       peerHandler(v.localSums),
		queuesPath:     peerHandler(v.localQueues),
		changesPath:    fanout.Typed(v.localChanges),
		callsPath:      peerHandler(v.localCalls),
		healthPath:     peerHandler(v.localHealth),
	}
}

// localView computes this station's part of a view.
type localView[Request, Response any] func(context.Context, Request) Response

func peerHandler[Request, Response any](local localView[Request, Response]) fanout.Handler {
	return fanout.Typed(func(ctx context.Context, _ id.Station, r Request) (Response, error) { return local(ctx, r), nil })
}

// peerTimeout limits how long a view waits for another station.
const peerTimeout = time.Second

// gather sends a request to the given stations and omits those that do not respond in time. For this station, it calls local instead.
func gather[Request, Response any](
	ctx context.Context, v *Views, stations []id.Station, path string, r Request, local localView[Request, Response],
) map[id.Station]Response {
	peers, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return fanout.Gather(stations, func(station id.Station) (response Response, ok bool) {
		if station == v.Station {
			return local(ctx, r), true
		}
		err := v.Cluster.Request(peers, station, path, r, &response)
		return response, err == nil
	})
}
