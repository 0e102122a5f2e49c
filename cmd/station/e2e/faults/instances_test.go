//go:build slow || soak

package faults_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// restartable is a station that keeps its scripts and data when it is killed.
type restartable struct {
	*stationtest.Station
	scripts, data string
	client        *http.Client
}

// launchScripts starts a station with the given scripts, keyed by object ID.
func launchScripts(t *testing.T, scripts map[string]string) *restartable {
	s := &restartable{scripts: t.TempDir(), data: t.TempDir(), client: stationtest.NewClient(t)}
	for name, text := range scripts {
		if err := stationtest.WriteNew(filepath.Join(s.scripts, name+".lua"), text); err != nil {
			t.Fatal(err)
		}
	}
	s.launch(t)
	return s
}

func (s *restartable) launch(t *testing.T) {
	s.Station = stationtest.Launch(t, stationtest.ServeCommand(t, s.scripts, s.data))
}

func (s *restartable) do(method, path, body string) stationtest.Result {
	return request(s.client, method, s.URL+path, body)
}

func (s *restartable) count(script string) int {
	var status struct{ Instances struct{ Count int } }
	s.GetJSON("/api/objects/"+script+"/status", &status)
	return status.Instances.Count
}

// TestMaxInstancesIsExact creates instances concurrently, with some calls that fail. Exactly max of them must succeed.
func TestMaxInstancesIsExact(t *testing.T) {
	t.Parallel()
	s := launchScripts(t, map[string]string{"cart": `object.instances = { max = 50 }
function POST(request) state.set("n", 1) assert(not request.fails) end`})
	var created atomic.Int32
	var clients sync.WaitGroup
	for c := range 16 {
		clients.Go(func() {
			for i := range 10 {
				r := s.do("POST", fmt.Sprintf("/objects/cart:%d-%d", c, i), fmt.Sprintf(`{"fails":%t}`, i%3 == 0))
				if r.Status == http.StatusNoContent {
					created.Add(1)
				} else if i%3 != 0 && !strings.Contains(r.Body, "instance_limit") {
					t.Errorf("got %d %s, want the code instance_limit", r.Status, r.Body)
				}
			}
		})
	}
	clients.Wait()
	if n := s.count("cart"); n != 50 || created.Load() != 50 {
		t.Errorf("%d instances exist and %d calls succeeded, want 50", n, created.Load())
	}
	s.Shutdown()
}

// TestTenantIsDeletedCompletely deletes a tenant while its rooms are being written, and sometimes kills the station before the cleanup has
// finished. The name's next owner must find no rooms.
func TestTenantIsDeletedCompletely(t *testing.T) {
	t.Parallel()
	s := launchScripts(t, map[string]string{
		"salon": `object.instances = { max = 1, create = "setup" }
object.mounts = { ["/rooms"] = "room" }
function setup() state.set("open", true) end`,
		"room": `object.instances = { max = 100000 }
function POST() state.incr("posts") end`,
	})
	for round := range testenv.Size(4, 40) {
		testenv.Until(t, "the name is free", func() bool { return s.do("POST", "/api/objects/salon:ada/create", "{}").Status == 201 })
		if n := s.count("room"); n != 0 {
			t.Fatalf("round %d: the new tenant has %d rooms", round, n)
		}
		var written atomic.Int32
		var clients sync.WaitGroup
		for c := range 4 {
			clients.Go(func() {
				for i := 0; s.do("POST", fmt.Sprintf("/objects/room:salon.ada.%d-%d", c, i), "").Status == http.StatusNoContent; i++ {
					written.Add(1)
				}
			})
		}
		testenv.Until(t, "rooms are created", func() bool { return written.Load() > 120 })
		s.Fetch("DELETE", "/api/objects/salon:ada?release=true", nil, http.StatusOK)
		if round%2 == 1 {
			s.Kill()
			clients.Wait()
			s.launch(t)
		}
		clients.Wait()
	}
	testenv.Until(t, "the last rooms are deleted", func() bool { return s.count("room") == 0 })
	s.Shutdown()
}

// TestInstancesMigrateAfterKill kills a station while it migrates idle instances. Each must be converted once, without being called.
func TestInstancesMigrateAfterKill(t *testing.T) {
	t.Parallel()
	const script = `object.instances = { max = 100000, index = 'n' } function POST() state.set('n', 0) end `
	s := launchScripts(t, map[string]string{"cart": script})
	n := testenv.Size(300, 5000)
	for i := range n {
		if r := s.do("POST", fmt.Sprint("/objects/cart:", i), ""); r.Status != http.StatusNoContent {
			t.Fatal(r)
		}
	}
	const migration = `object.migrations = { 'add' } function add() state.incr('n') end`
	s.Fetch("PUT", "/api/objects/cart/source", strings.NewReader(`{"code": "`+script+migration+`"}`), http.StatusOK)
	index := func() string { return s.do("GET", "/api/objects/cart/state/count?sum=.", "").Body }
	testenv.Until(t, "the migration has started", func() bool { return !strings.Contains(index(), `"sum":0`) })
	s.Kill()
	s.launch(t)
	want := fmt.Sprintf(`"count":%d,"sum":%[1]d`, n)
	testenv.Until(t, "all instances are converted", func() bool { return strings.Contains(index(), want) })
	s.Shutdown()
}
