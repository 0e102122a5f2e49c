package backup

import (
	"context"
	"testing"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/reserved"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// onePeer is a cluster whose only other station responds with the given counters, one per request.
type onePeer struct {
	membership.Cluster
	counters []uint64
}

func (*onePeer) ActivePeers() []id.Station { return []id.Station{"peer"} }

func (c *onePeer) Request(_ context.Context, _ id.Station, _ string, _, response any) error {
	response.(*restoreStatus).Changes, c.counters = c.counters[0], c.counters[1:]
	return nil
}

func TestRestoreOnAnotherStation(t *testing.T) {
	for name, c := range map[string]struct {
		counters []uint64
		fails    bool
	}{
		"ends before the backup":   {[]uint64{1, 2, 2}, false},
		"starts during the backup": {[]uint64{2, 3}, true},
		"ends during the backup":   {[]uint64{0, 2}, true},
		"the station restarts":     {[]uint64{2, 0}, false},
	} {
		m := New(Options{Station: "here", Staging: &reserved.Table{}, Cluster: &onePeer{counters: c.counters}})
		before, err := m.awaitRestores(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := m.checkNoRestore(t.Context(), before); errs.Is(err, errs.Busy) != c.fails {
			t.Errorf("%s: got %v, want failure: %v", name, err, c.fails)
		}
	}
}
