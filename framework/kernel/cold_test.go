package kernel_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// putTimed is like put, but the script has the default time limit.
func (s *station) putTimed(t *testing.T, name id.Object, source string) {
	t.Helper()
	p, err := luahost.Compile([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	s.Serve(name, kernel.Source{Version: 1, Program: program{p, luahost.DefaultLimits()}})
}

// putLarge serves the object "large", which takes the given time to load, and two objects that forward calls to it: "outer" calls "inner",
// which calls "large".
func (s *station) putLarge(t *testing.T, load time.Duration) {
	t.Helper()
	s.disk.only = "large"
	s.disk.slow.Store(int64(load))
	s.putTimed(t, "large", counter)
	s.putTimed(t, "inner", passOn("large"))
	s.putTimed(t, "outer", passOn("inner"))
}

func passOn(to string) string {
	return fmt.Sprintf(`function GET()
		local response, status = objects.call(%q, "GET")
		state.set("status", status)
		if status ~= 200 then fail(409, response.code, "relayed") end
		return response
	end`, to)
}

// onePeer is a fake cluster in which another station is the home of the object "large".
type onePeer struct{ *station }

func (onePeer) Home(object id.Object) id.Station {
	if object == "large" {
		return "s2"
	}
	return ""
}

func (p onePeer) Forward(ctx context.Context, _ id.Station, c model.Call) (model.Result, error) {
	return p.Invoke(ctx, c)
}

// coldRequests lists the ways to reach a cold object. Each function sets up a station and returns the request.
var coldRequests = map[string]func(t *testing.T, load time.Duration) (*station, func() error){
	"call": coldRequest(func(s *station) error { _, err := s.call("large", "GET"); return err }),
	"call with a deadline": coldRequest(func(s *station) error { // as for a job
		_, err := s.Invoke(context.Background(), model.Call{Object: "large", Method: "GET", Deadline: time.Now().Add(time.Second)})
		return err
	}),
	"nested call": coldRequest(func(s *station) error { _, err := s.call("outer", "GET"); return err }),
	"update": coldRequest(func(s *station) error {
		return s.Update(context.Background(), "large", "", model.Normal, func(ctx context.Context, tx kernel.Tx) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return tx.Set("count", []byte("7"))
		})
	}),
	"try": coldRequest(func(s *station) error {
		return s.Try(context.Background(), kernel.DryRun{Call: model.Call{Object: "outer", Method: "GET"}}).Err
	}),
	"deletion": coldRequest(func(s *station) error { return s.Delete(context.Background(), "large") }),
	"forwarded call": func(t *testing.T, load time.Duration) (*station, func() error) {
		home := newStation(t, kernel.DefaultLimits(), nil)
		home.putLarge(t, load)
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s3", Limits: kernel.DefaultLimits(), Peers: onePeer{home}})
		s.putTimed(t, "inner", passOn("large"))
		return home, func() error { _, err := s.call("inner", "GET"); return err }
	},
	"call that opens the object": func(t *testing.T, load time.Duration) (s *station, request func() error) {
		open := func(ctx context.Context, object id.Object) error {
			_, err := s.Tip(ctx, object)
			if err == nil {
				s.Open(object, 1)
			}
			return err
		}
		s = newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), StartEpoch: open})
		s.putLarge(t, load)
		return s, func() error { _, err := s.call("large", "GET"); return err }
	},
}

func coldRequest(request func(*station) error) func(*testing.T, time.Duration) (*station, func() error) {
	return func(t *testing.T, load time.Duration) (*station, func() error) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.putLarge(t, load)
		return s, func() error { return request(s) }
	}
}

// TestLoadIsOutsideTheTimeLimit checks that a request succeeds even if loading the object takes much longer than the request's time limit.
func TestLoadIsOutsideTheTimeLimit(t *testing.T) {
	for name, setUp := range coldRequests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, request := setUp(t, 29*time.Second)
				if err := request(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// TestLoadOutlastsRequests checks that each request times out after 30 s while a single load continues in the background.
func TestLoadOutlastsRequests(t *testing.T) {
	for name, setUp := range coldRequests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, request := setUp(t, 5*time.Minute)
				for range 2 {
					began := time.Now()
					err := request()
					took := time.Since(began)
					if name == "try" {
						took = took.Truncate(10 * time.Millisecond) // a dry run polls every millisecond until its workers stop
					}
					if err == nil || errs.From(err).CodeOf() != "object_loading" || took != model.MaxLoadWait {
						t.Fatalf("got %v after %v, want object_loading after 30 s", err, took)
					}
				}
				time.Sleep(5 * time.Minute)
				if err := request(); err != nil || s.disk.loads.Load() != 1 {
					t.Errorf("got %v after %d loads, want success after one", err, s.disk.loads.Load())
				}
			})
		})
	}
}

// TestCallsQueueForALoad checks that each call can wait a full 30 s for a load, that the queue is bounded, and that other objects keep
// working.
func TestCallsQueueForALoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := kernel.DefaultLimits()
		limits.Waiting, limits.Warm = 4, -1 // the object is evicted as soon as no call needs it
		s := newStation(t, limits, nil)
		s.putLarge(t, 45*time.Second)
		s.put(t, "other", counter)
		first := s.start("large", "PUT")
		time.Sleep(20 * time.Second)
		later := []<-chan outcome{s.start("large", "PUT"), s.start("large", "PUT"), s.start("large", "PUT")}
		synctest.Wait()
		_, err := s.call("large", "PUT")
		wantKind(t, err, errs.Busy)
		s.mustCount(t, "other", "GET")

		if e := errs.From(await(t, first).err); e.HTTPStatus() != 503 || e.RetryAfter <= 0 {
			t.Errorf("the first call returned %v, want a 503 with Retry-After", e)
		}
		for _, c := range later {
			if err := await(t, c).err; err != nil {
				t.Errorf("a later call returned %v", err)
			}
		}
		if n := s.disk.loads.Load(); n != 1 {
			t.Errorf("the object was loaded %d times", n)
		}
	})
}

// TestNestedCallsShareTheLoadWait checks that a script cannot run forever by repeatedly calling an object that is still loading.
func TestNestedCallsShareTheLoadWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.putLarge(t, time.Hour)
		s.putTimed(t, "eager", `function GET() for i = 1, 5 do objects.call("large", "GET") end end`)
		began := time.Now()
		if _, err := s.call("eager", "GET"); err != nil || time.Since(began) != model.MaxLoadWait {
			t.Errorf("got %v after %v, want success after 30 s", err, time.Since(began))
		}
	})
}

func TestCloseCancelsLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.putLarge(t, time.Hour)
		waiting := s.start("large", "GET")
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Fatal(err)
		}
		if err := await(t, waiting).err; errs.From(err).CodeOf() != "stopping" {
			t.Errorf("the waiting call returned %v, want stopping", err)
		}
	})
}

// TestImportDiscardsLoad checks that an import discards the result of a load that was already in progress.
func TestImportDiscardsLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.putLarge(t, 10*time.Second)
		waiting := s.start("large", "PUT")
		time.Sleep(time.Second)
		if _, err := s.Imported(t.Context(), "large"); err != nil {
			t.Fatal(err)
		}
		if err := await(t, waiting).err; err != nil || s.disk.loads.Load() != 2 {
			t.Errorf("got %v after %d loads, want success after two", err, s.disk.loads.Load())
		}
	})
}

// TestConcurrentLoadsAreLimited checks that a burst of calls to cold objects does not read all of their states at once.
func TestConcurrentLoadsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.put(t, "warm", counter)
		s.mustCount(t, "warm", "GET")
		s.disk.loads.Store(0)
		s.disk.slow.Store(int64(9 * time.Second))
		var calls []<-chan outcome
		for i := range 3 * model.MaxLoads {
			name := id.Object(fmt.Sprint("cold", i))
			s.putTimed(t, name, counter)
			calls = append(calls, s.start(name, "PUT"))
		}
		synctest.Wait()
		s.mustCount(t, "warm", "GET")
		if n := s.disk.loads.Load(); n != model.MaxLoads {
			t.Errorf("%d objects are loading, want %d", n, model.MaxLoads)
		}
		time.Sleep(model.MaxLoadWait)
		for _, c := range calls {
			if err := await(t, c).err; err != nil {
				t.Errorf("a call returned %v", err)
			}
		}
	})
}
