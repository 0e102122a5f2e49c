//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterAlerts checks that every station reports the whole cluster's problems. When the station that sends alerts fails, another
// station must send exactly one alert about the failure.
func TestClusterAlerts(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var alerts []string
	chat := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var message struct{ Text string }
		if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
			t.Error(err)
		}
		if strings.Contains(message.Text, "almost full") && !strings.Contains(message.Text, "not responding") {
			return // the test machine is low on disk space
		}
		mu.Lock()
		defer mu.Unlock()
		alerts = append(alerts, message.Text)
	}))
	defer chat.Close()
	c := stationtest.NewCluster(t, 3, "STATION_ALERTS="+chat.URL, "STATION_ALERT_DELAY_SECONDS=30")
	reports := func(at *stationtest.Member, what string) {
		t.Helper()
		testenv.Until(t, at.ID+" reports that "+what, func() bool {
			a := c.Request(http.MethodGet, at, "/health/summary", "")
			return a.Status == http.StatusOK && strings.Contains(strings.ToLower(a.Body), what)
		})
	}
	c.SaveSource(t, c.Members[1], "shop", `function GET() error("no price") end`)
	testenv.Until(t, "the shop fails", func() bool {
		return c.Request(http.MethodGet, c.Members[0], "/objects/shop", "").Status == http.StatusInternalServerError
	})
	for _, m := range c.Members {
		reports(m, "the object shop has errors")
	}
	c.Request(http.MethodDelete, c.Members[0], "/api/objects/shop", "")

	c.Members[0].Kill()
	for _, m := range c.Members[1:] {
		reports(m, "the station station1 is not responding")
	}
	time.Sleep(20 * time.Second) // most of the alert delay, which would otherwise use up the timeout of the wait below
	testenv.Until(t, "an alert arrives", func() bool { mu.Lock(); defer mu.Unlock(); return len(alerts) > 0 })
	mu.Lock()
	defer mu.Unlock()
	want := regexp.MustCompile(`^station2: (The disks? .* and t|T)he station station1 is not responding\.\n(- The disk .*\n)*` +
		`- Station station1 is not responding\. Restart it`)
	if len(alerts) != 1 || !want.MatchString(alerts[0]) {
		t.Errorf("got alerts %q, want one that matches %s", alerts, want)
	}
}
