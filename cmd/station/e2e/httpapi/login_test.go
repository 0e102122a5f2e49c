//go:build slow || soak

package httpapi_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const (
	attackRate  = 40              // wrong passwords per second
	loginLimit  = 2 * time.Second // time limit for a correct login
	slowerPages = 2               // factor by which an attack may slow pages down
)

// attackCases lists the attacks: each targets either ada or random user names, from either a few or thousands of addresses.
var attackCases = []struct {
	object           string
	addresses, names int
}{{"few_on_ada", 4, 1}, {"few", 4, 1e6}, {"thousands_on_ada", 4000, 1}, {"thousands", 4000, 1e6}}

// TestLoginsDuringAnAttack checks that a member can log in from a known browser while attackers try 40 passwords per second. If the
// attackers use only a few addresses, new browsers can log in too, and pages stay fast.
func TestLoginsDuringAnAttack(t *testing.T) {
	work, scripts := stationtest.WorkDir(t)
	const settings = "transport \"http\" {\n  listen = \"127.0.0.1:0\"\n  serves = \"objects\"\n  rate = 0\n}\n"
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	for _, a := range attackCases {
		const script = "object.access = 'public'\nlocal login = require 'station.login'\n" +
			"function GET(_, call) return login.page(call) end\n"
		host := fmt.Sprintf("object.host = %q\n", stationtest.ExampleHost(a.object))
		if err := stationtest.WriteNew(filepath.Join(scripts, a.object+".lua"), host+script); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchIn(t, work, stationtest.CallTimeVariable+"=") // the time limit bounds the queue of hashes
	for _, a := range attackCases {
		t.Run(a.object, func(t *testing.T) {
			c, site := stationtest.LoopbackClient(), stationtest.ExampleSite(a.object, s.PublicURL)
			home := stationtest.AddMember(t, c, s, a.object, "ada")
			attack := startAttack(t, site, a.addresses, a.names)
			defer func() { attack.end() }()
			few := a.addresses < 100
			if !few {
				testenv.Until(t, "many password hashes are queued", func() bool { return attack.tried.Load() > 5*attackRate })
			}
			for i := range 10 {
				began := time.Now()
				testenv.Until(t, "ada logs in from a known browser", func() bool {
					r := stationtest.LogIn(t, site, "ada", "correct horse", "10.9.0.1", home)
					if r.Status != http.StatusSeeOther {
						return false
					}
					home, _, _ = strings.Cut(r.Header.Get("Set-Cookie"), ";")
					return true
				})
				stationtest.Within(t, "a login from a known browser", time.Since(began), loginLimit)
				if !few {
					continue
				}
				began = time.Now()
				testenv.Until(t, "ada logs in from a new browser", func() bool {
					return stationtest.LogIn(t, site, "ada", "correct horse", fmt.Sprintf("10.9.1.%d", i), "").Status == http.StatusSeeOther
				})
				stationtest.Within(t, "a login from a new browser", time.Since(began), loginLimit)
			}
			if !few {
				return
			}
			testenv.Until(t, "the attackers are throttled", func() bool { return attack.refused.Load() > attackRate })
			var slower []float64
			for range testenv.Size(1, 5) { // only soak runs check the result
				attack.end()
				before := pageTime(t, site)
				attack = startAttack(t, site, a.addresses, a.names)
				slower = append(slower, float64(pageTime(t, site))/float64(before))
			}
			t.Logf("pages take %.1f times as long during the attack", stationtest.Median(slower))
			if stationtest.Strict && stationtest.Median(slower) > slowerPages {
				t.Errorf("pages are slower: %.1f", slower)
			}
		})
	}
	s.Shutdown()
}

// attack is a running password-guessing attack.
type attack struct {
	tried, refused atomic.Int64 // all attempts, and those that the site throttled
	end            func()
}

func startAttack(t *testing.T, site string, addresses, names int) *attack {
	random := testenv.Rand(t)
	t.Helper()
	var a attack
	var all sync.WaitGroup
	ticks, stop := time.NewTicker(time.Second/attackRate), make(chan struct{})
	all.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-ticks.C:
			}
			if !stationtest.Strict {
				// On a busy machine, a fixed rate would fill the object's queue of calls, instead of the queue of hashes.
				stationtest.Send(t, stationtest.LoopbackClient(), "GET", stationtest.Uncached(site), "", nil)
			}
			a.tried.Add(1)
			all.Go(func() {
				from, name := random.IntN(addresses), "ada"
				if names > 1 {
					name = fmt.Sprintf("eve%d", random.IntN(names))
				}
				r := stationtest.LogIn(t, site, name, "wrong horse", fmt.Sprintf("10.1.%d.%d", from/250, from%250), "")
				if r.Status == http.StatusTooManyRequests {
					a.refused.Add(1)
				}
			})
		}
	})
	a.end = func() {
		close(stop)
		all.Wait()
	}
	return &a
}

// pageTime returns the median latency of the login page.
func pageTime(t *testing.T, site string) time.Duration {
	t.Helper()
	took := make([]time.Duration, 500)
	for i := range took {
		began := time.Now()
		if r := stationtest.Send(t, stationtest.LoopbackClient(), "GET", site, "", nil); r.Status != http.StatusUnauthorized {
			t.Fatalf("got %s, want 401", r)
		}
		took[i] = time.Since(began)
	}
	return stationtest.Median(took)
}
