package membership

import (
	"fmt"
	"time"

	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/id"
)

// Replication lags at which a station's health degrades. The missing commits are lost if the disks of their homes fail.
const (
	warningLag  = 10 * time.Second
	criticalLag = 5 * time.Minute
)

// Health implements Cluster.
func (m *Member) Health(plugins []pluginhost.Status) health.Health {
	is := health.Of(plugins, m.Node.Health())
	if m.Node.Excluded() { // the station responds, but not as a member of the cluster
		is.Check(health.CheckRegistry).Minor = false
	}
	copied := health.Check{Name: health.CheckReplicas}
	if c := m.Replicator.SyncProgress(); !c.Done {
		copied.Problem = fmt.Sprintf("The station has synced %d of %d objects that changed on its peers.", c.Copied, c.Objects)
		if len(c.Waits) > 0 {
			copied.Problem += fmt.Sprintf(" It waits for %q to say what has changed there. "+
				"If that lasts, compare their versions with \"station members\".", c.Waits)
		}
	}
	is.Checks = append(is.Checks, copied)
	return is
}

// PeerReasons implements Cluster. A removed station gets no responses, which says nothing about its former peers.
func (m *Member) PeerReasons(responded func(id.Station) bool) (all []health.Reason) {
	if m.Node.Removed() {
		return nil
	}
	for _, peer := range m.Node.Members().Members {
		switch {
		case !responded(peer.Station) && !peer.Drained: // a drained station was stopped on purpose
			all = append(all, health.Reason{
				Kind:    health.ReasonStation,
				Grade:   health.Critical,
				Station: peer.Station,
				Since:   peer.Heartbeat,
				Problem: fmt.Sprintf("The station %s does not answer. Restart it, or check its log and its network. "+
					"If it is permanently lost, see CLUSTER.md for how to replace it.", peer.Station),
			})
		case peer.Active && peer.Lag >= warningLag:
			r := health.Reason{
				Kind:    health.ReasonReplicas,
				Grade:   health.Warning,
				Station: peer.Station,
				Weight:  uint64(peer.Lag.Seconds()),
				Since:   time.Now().Add(-peer.Lag),
				Problem: fmt.Sprintf("The station %s lacks the changes of the last %s. Its network or its disk is too slow.",
					peer.Station, health.Duration(peer.Lag)),
			}
			if peer.Lag >= criticalLag {
				r.Grade = health.Critical
			}
			all = append(all, r)
		}
	}
	return all
}

// AddMetrics implements Cluster.
func (m *Member) AddMetrics(p *metrics.Page) {
	for station, l := range m.Replicator.Lag() {
		peer := string(station)
		p.Gauge("station_replication_lag_seconds", "Age of the oldest change that a peer has not replicated.",
			l.Time.Seconds(), "peer", peer)
		p.Gauge("station_replication_queue_bytes", "Bytes queued for replication to a peer.", float64(l.Bytes), "peer", peer)
		p.Counter("station_replication_catch_ups_total", "Catch-up requests from a peer that missed commits.",
			float64(l.CatchUps), "peer", peer)
		p.Gauge("station_replication_conflicts", "Unresolved conflicts that originated on a peer.", float64(l.Conflicts), "peer", peer)
	}
}
