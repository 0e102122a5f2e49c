//go:build slow || soak

package bench_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/scripts"
	"github.com/dbbasic/station/sdk/testenv"
)

var users = testenv.Size(1000, 10_000) // users in the large registry

const (
	maxCostRatio = 1.5 // maximum cost of a call with many users, relative to the same call with fewUsers users
	fewUsers     = 200
)

// userSeed is appended to the bundled script to populate the object's state.
const userSeed = `
function PATCH(request)
  for i = request.from, request.to do
    local id = ("user%06d"):format(i)
    state.set("user:" .. id, { user_id = id, email = id .. "@example.com", name = "Ada", created_at = time.iso() })
  end
  return { status = "ok" }
end
`

// fill creates an object from a bundled script with seed appended, fills it with n items, and then saves the script without the seed.
func fill(s *stationtest.Station, object, script, seed string, n int) {
	s.T.Helper()
	text, err := scripts.Files.ReadFile(script)
	if err != nil {
		s.T.Fatal(err)
	}
	c := stationtest.NewClient(s.T)
	publish := func(code string) {
		body, err := json.Marshal(map[string]string{"code": code})
		if err != nil {
			s.T.Fatal(err)
		}
		s.Exchange(http.MethodPut, "/api/objects/"+object+"/source", bytes.NewReader(body), http.StatusOK)
	}
	publish(string(text) + seed)
	for from := 1; from <= n; from += 200 {
		a := s.CallBundled(c, "PATCH", object, "", map[string]any{"from": from, "to": min(n, from+199)})
		if a.Status != "ok" {
			s.T.Fatalf("%s: %d %s", object, a.Code, a.Body)
		}
	}
	publish(string(text))
}

// compareCost calls a small and a large object alternately, and checks the ratio of their median latencies against limit.
func compareCost(s *stationtest.Station, what string, limit float64, call func(large bool, k int)) {
	s.T.Helper()
	times := 31
	if stationtest.Strict {
		times = 301
	}
	var took [2][]time.Duration
	for k := range times {
		for i := range took {
			i = (i + k) % 2 // alternate which object goes first
			began := time.Now()
			call(i == 1, k)
			took[i] = append(took[i], time.Since(began))
		}
	}
	small, large := stationtest.Median(took[0]), stationtest.Median(took[1])
	ratio := float64(large) / float64(small)
	s.T.Logf("%s: %v small, %v large, %.2f times", what, small, large, ratio)
	if stationtest.Strict && ratio > limit {
		s.T.Errorf("%s costs %.2f times as much on the large object, want at most %v", what, ratio, limit)
	}
}

// TestCostWithManyKeys checks that reading a value or a page of a list costs about the same with many keys as with few.
func TestCostWithManyKeys(t *testing.T) {
	_, folder := stationtest.WorkDir(t)
	s := stationtest.Start(t, t.TempDir(), "--scripts", folder)
	objects := map[bool]string{false: "users_small", true: "users_large"}
	fill(s, objects[false], "tutorial/05_user_registry.lua", userSeed, fewUsers)
	fill(s, objects[true], "tutorial/05_user_registry.lua", userSeed, users)
	c := stationtest.NewClient(t)
	queries := map[string]string{"a user": "?user_id=user000100", "the first page": "", "the second page": "?after=user000100"}
	for what, query := range queries {
		compareCost(s, what, maxCostRatio, func(large bool, _ int) {
			a := s.CallBundled(c, "GET", objects[large], stationtest.Uncached(query), nil)
			if a.Status != "ok" || !strings.Contains(a.Body, `"name":"Ada"`) {
				t.Fatalf("%s%s: %d %s", objects[large], query, a.Code, a.Body)
			}
		})
	}
	s.Shutdown()
}
