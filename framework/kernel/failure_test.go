package kernel_test

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// TestFailuresAreBounded checks that a repeatedly failing object neither floods the station's log nor hides other objects' failures.
func TestFailuresAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		var log bytes.Buffer
		s.Log = slog.New(slog.NewTextHandler(&log, nil))
		s.put(t, "often", counter)
		s.put(t, "once", counter)
		for range 100 {
			if _, err := s.call("often", "POST"); err == nil {
				t.Fatal("the script did not fail")
			}
		}
		if _, err := s.call("once", "POST"); err == nil {
			t.Fatal("the script did not fail")
		}
		often, once := strings.Count(log.String(), "object=often"), strings.Count(log.String(), "object=once")
		if often != 10 || once != 1 {
			t.Errorf("logged %d and %d failures, want 10 and 1", often, once)
		}
	})
}

// TestFailureWithLongPassword checks that the memory needed to log and record a failure does not grow with the request size.
func TestFailureWithLongPassword(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "a", `function POST() fail(503, "no", "No.") end`)
	password := strings.Repeat("\x01", 4<<20)
	call := model.Call{Object: "a", Method: "POST", Form: []model.Field{{Name: "password", Value: password}}}
	_, err := s.call("a", "POST") // the first VM in a process builds the shared libraries
	wantKind(t, err, errs.Refused)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err = s.Invoke(t.Context(), call)
	runtime.ReadMemStats(&after)
	wantKind(t, err, errs.Refused)
	allocated := after.TotalAlloc - before.TotalAlloc
	if allocated > uint64(len(password))/2 {
		t.Errorf("a failure with a password of %d bytes allocated %d bytes", len(password), allocated)
	}
}

// TestFailureLogHasLocation checks that the log records where a script failed, even for fail(), whose response does not
// include the location.
func TestFailureLogHasLocation(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "a", `local function refuse()
  fail(409, "no_way", "not today")
end
function GET() refuse() end
function PUT() error("broken") end`)
	for i, c := range []struct {
		method, level, message, code string
		line                         int
		frames                       []string
	}{
		{"GET", "WARNING", "not today", "no_way", 2, []string{"script.lua:2:", "script.lua:4:"}},
		{"PUT", "ERROR", "script.lua:5: broken", "script_failed", 5, []string{"script.lua:5:"}},
	} {
		if _, err := s.call("a", c.method); err == nil {
			t.Fatalf("%s succeeded", c.method)
		}
		e := s.logs(t, "a")[i]
		var f struct {
			Code, Traceback string
			Line            int
		}
		if err := json.Unmarshal(e.Fields, &f); err != nil {
			t.Fatal(err)
		}
		if string(e.Level) != c.level || e.Message != c.message || f.Code != c.code || f.Line != c.line {
			t.Errorf("%s: the log has %s %q with %s", c.method, e.Level, e.Message, e.Fields)
		}
		for _, frame := range c.frames {
			if !strings.Contains(f.Traceback, frame) {
				t.Errorf("%s: traceback %q does not contain %s", c.method, f.Traceback, frame)
			}
		}
	}
}
