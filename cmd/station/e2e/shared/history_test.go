//go:build external

package shared_test

import (
	"net/http"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
)

// TestTakeoverOfLargeHistory checks that a new home can list, trim and undo a history that it has left in storage. The script
// history_large covers the other operations.
func TestTakeoverOfLargeHistory(t *testing.T) {
	t.Parallel()
	const settings = "history {\n  size = \"2MiB\"\n}\nlimits {\n  call_time = \"1m\"\n}\n"
	front, home := drainedPair(t, settings, "shop.lua", stationtest.OrdersScript)
	setOrders := func(m *machine, status string) {
		t.Helper()
		header := map[string]string{"X-Request-Id": status}
		r := stationtest.Send(t, oneShot, "POST", m.operator+"/objects/shop?status="+status, "", header)
		if r.Status != http.StatusNoContent {
			t.Fatalf("setting the status %s on %s: %s", status, m.id, r)
		}
	}
	home.await("GET", "/objects/shop", 200, "")
	for _, status := range []string{"open", "paid", "sent", "wrong"} {
		setOrders(home, status)
	}

	home.Kill()
	pgtest.Exec(t, home.database, `UPDATE station.lease SET duration_ns = 0 WHERE station = 'home'`)
	front.await("GET", "/objects/shop", 200, `{"wrong":20}`)
	front.wantOutput(true, `"request_id":"open"`, "history", "shop", "order:7", "-o", "json")
	setOrders(front, "worse") // exceeds the limit only together with the stored rows
	front.await("GET", "/api/objects/shop/history?request_id=paid", 200, `"count":0`)
	front.wantOutput(true, "Changed 20 keys", "undo", "shop", "--request", "worse", "--request", "wrong", "--yes")
	front.wantOutput(true, `"sent"`, "run", "shop")
}
