//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestAlertOfCluster: any station says what is wrong with all. If one is gone, people hear of it once, though it was the one that tells.
func TestAlertOfCluster(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var heard []string
	chat := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var message struct{ Text string }
		if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		heard = append(heard, message.Text)
	}))
	defer chat.Close()
	c := stationtest.NewCluster(t, 3, "STATION_ALERTS="+chat.URL, "STATION_ALERT_DELAY_SECONDS=30")
	says := func(at *stationtest.Member, what string) {
		t.Helper()
		stationtest.Until(t, at.ID+" says that "+what, func() bool {
			a := c.Request(http.MethodGet, at, "/health/summary", "")
			return a.Status == http.StatusOK && strings.Contains(strings.ToLower(a.Body), what)
		})
	}
	writeScript(c.Members[1], t, "shop.lua", `function GET() error("no price") end`)
	stationtest.Until(t, "the shop fails", func() bool {
		return c.Request(http.MethodGet, c.Members[0], "/objects/shop", "").Status == http.StatusInternalServerError
	})
	for _, m := range c.Members {
		says(m, "the object shop has errors")
	}
	c.Request(http.MethodDelete, c.Members[0], "/api/objects/shop", "")

	c.Members[0].Kill()
	for _, m := range c.Members[1:] {
		says(m, "the station station1 does not answer")
	}
	stationtest.Until(t, "people hear of it", func() bool { mu.Lock(); defer mu.Unlock(); return len(heard) > 0 })
	mu.Lock()
	defer mu.Unlock()
	if len(heard) != 1 || !strings.HasPrefix(heard[0], "station2: The station station1 does not answer.\n- The station station1 does not answer. Restart it") {
		t.Errorf("people have heard %q", heard)
	}
}
