package replication_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestRequestBeforeScan checks that a new home waits for a peer that has just started and has not scanned its replicas yet.
func TestRequestBeforeScan(t *testing.T) { testenv.Bubble(t, testRequestBeforeScan) }

func testRequestBeforeScan(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	n.create("s1", "counter")
	n.set("counter", "n", "1")
	n.equal("counter")
	s1, s2, s3 := n.stations["s1"], n.stations["s2"], n.stations["s3"]
	s3.cutOff(true)
	for i := 2; i <= 50; i++ {
		n.set("counter", "n", fmt.Sprint(i))
	}
	testenv.Until(n.t, "s2 has caught up", func() bool { return s2.position("counter") == s1.position("counter") })
	s1.cutOff(true) // s1 dies
	fresh := replication.New(replication.Options{
		Station: "s2", Folder: t.TempDir(), Registry: s2.registry,
		Dispatch: s2.Dispatcher, Store: s2.disk, Peers: s2, RPC: rpc.New("s2", s2.send), Log: slog.New(slog.DiscardHandler),
		Policy: s2.Policy, Ledger: s2.Ledger, Losses: s2.Losses, Writable: s2.Writable,
	})
	requested := make(chan struct{}, 1)
	n.mu.Lock()
	s2.serve = func(w http.ResponseWriter, r *http.Request, from id.Station) {
		fresh.RPC.Serve(w, r, from)
		if r.URL.Path == "/replication/yield" {
			select {
			case requested <- struct{}{}:
			default:
			}
		}
	}
	n.mu.Unlock()
	s3.cutOff(false)
	n.move("s3", "counter")
	<-requested
	defer timeutil.Background(t.Context(), fresh.Run)()
	testenv.Until(n.t, "s3 runs the object", func() bool { return s3.set("counter", "other", "1") == nil })
	if got := s3.dump("counter"); !strings.Contains(got, "\nn 50 ") {
		t.Errorf("s3 continued from an old state although s2 had the latest one:\n%s", got)
	}
}
