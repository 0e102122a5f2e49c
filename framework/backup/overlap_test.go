package backup

import (
	"net/http"
	"testing"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// onePeer is a cluster with one other station.
type onePeer struct{ membership.Cluster }

func (onePeer) ActivePeers() []id.Station { return []id.Station{"peer"} }

func TestRestoreOnAnotherStation(t *testing.T) {
	for name, c := range map[string]struct {
		counters []uint64 // the peer's counter at each request
		fails    bool
	}{
		"ends before the backup":   {[]uint64{1, 2, 2}, false},
		"starts during the backup": {[]uint64{2, 3}, true},
		"ends during the backup":   {[]uint64{0, 2}, true},
		"the station restarts":     {[]uint64{2, 0}, false},
	} {
		there := rpc.New("peer", nil)
		peer := New(Options{Station: "peer", Sources: &sources.Manager{}, Staging: &reserved.Table{}, RPC: there})
		here := rpc.New("here", func(w http.ResponseWriter, r *http.Request, _ id.Station) error {
			peer.changes.Store(c.counters[0])
			c.counters = c.counters[1:]
			there.Serve(w, r, "here")
			return nil
		})
		m := New(Options{Station: "here", Sources: &sources.Manager{}, Staging: &reserved.Table{}, Cluster: onePeer{}, RPC: here})
		before, err := m.awaitRestores(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := m.checkNoRestore(t.Context(), before); errs.Is(err, errs.Busy) != c.fails {
			t.Errorf("%s: got %v, want failure: %v", name, err, c.fails)
		}
	}
}

// TestSilentStationMayBeRestoring checks that a missing response does not count as the absence of a restore.
func TestSilentStationMayBeRestoring(t *testing.T) {
	withCutRig(t, "active, and then dead", func(r *cutRig) {
		r.here.Staging, r.endpoints["peer"] = &reserved.Table{}, nil
		if _, err := r.here.awaitRestores(r.t.Context()); !errs.Is(err, errs.Unavailable) {
			r.t.Errorf("before the backup: got %v, want errs.Unavailable", err)
		}
		if err := r.here.checkNoRestore(r.t.Context(), nil); !errs.Is(err, errs.Unavailable) {
			r.t.Errorf("after the backup: got %v, want errs.Unavailable", err)
		}
		r.active = nil
		if _, err := r.here.awaitRestores(r.t.Context()); err != nil {
			r.t.Errorf("without the peer: %v", err)
		}
	})
}
