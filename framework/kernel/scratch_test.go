package kernel_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// TestScratch checks that a scratch object has the same limits as a real object.
func TestScratch(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Staged, limits.State = 2200, 400
	s := kernel.NewScratch("a", limits)
	for _, key := range []string{"a:2", "b", "a:1"} {
		if err := s.Set(key, []byte(`"x"`)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Delete("b"); err != nil {
		t.Fatal(err)
	}
	var keys []string
	s.Range("a:", "", true, func(key string, _ []byte) bool { keys = append(keys, key); return true })
	if v, ok := s.Get("a:1"); strings.Join(keys, " ") != "a:2 a:1" || string(v) != `"x"` || !ok {
		t.Errorf("keys %q, a:1 is %s", keys, v)
	}
	if err := s.Set("c", make([]byte, 400)); errs.From(err).CodeOf() != "state_limit" {
		t.Errorf("Set above the state limit: got %v, want state_limit", err)
	}
	if err := s.Log(storage.Info, "one", []byte(`{"n":1}`)); err != nil {
		t.Fatal(err)
	}
	if err := s.Log(storage.Info, strings.Repeat("x", 400), nil); errs.From(err).CodeOf() != "staged_limit" {
		t.Errorf("Log above the write limit: got %v, want staged_limit", err)
	}
	if e := s.Entries(); len(e) != 1 || e[0].Message != "one" || string(e[0].Fields) != `{"n":1}` || e[0].Time.IsZero() {
		t.Errorf("the log is %+v", e)
	}
	if _, ok := kernel.NewScratch("a", limits).Get("a:1"); ok {
		t.Error("a new scratch object is not empty")
	}
}

// TestScratchFiles checks that a scratch object keeps its files in memory, with a lower size limit than storage.
func TestScratchFiles(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.FileCount = 9
	s := kernel.NewScratch("a", limits)
	ctx := t.Context()
	f, err := s.PutFile(ctx, "a", "text/plain", "one")
	if err != nil || f.Size != 3 || f.Hash != storage.Hash([]byte("one")) || f.Type != "text/plain" {
		t.Fatalf("PutFile = %+v, %v", f, err)
	}
	if b, err := s.ReadFile(ctx, "a"); string(b) != "one" || err != nil {
		t.Errorf("ReadFile = %q, %v", b, err)
	}
	if _, err := s.ReadFile(ctx, "b"); err == nil || !errs.Is(err, errs.NotFound) {
		t.Errorf("ReadFile of a missing file: got %v, want NotFound", err)
	}
	if err := s.DeleteFile(ctx, "a"); err != nil {
		t.Error(err)
	}
	if _, ok, err := s.File(ctx, "a"); ok || err != nil {
		t.Errorf("File after DeleteFile = %v, %v; want false", ok, err)
	}
	big := strings.Repeat("x", 8<<20)
	for n := range 4 { // overwritten content counts too
		_, err = s.PutFile(ctx, "big", "text/plain", big)
		if n < 3 && err != nil || n == 3 && (err == nil || errs.From(err).CodeOf() != "files_limit") {
			t.Errorf("write %d of 8 MiB: unexpected result %v", n+1, err)
		}
	}
}

// TestOccupyHoldsASlot checks that Occupy waits for a slot just as a script does, and that calls can run when Occupy's function yields.
func TestOccupyHoldsASlot(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.VMs = 1
	s := newStation(t, limits, nil)
	s.put(t, "counter", counter)
	held, proceed, done := make(chan struct{}), make(chan bool), make(chan error, 1)
	go func() {
		done <- s.Occupy(context.Background(), func(yield func()) {
			close(held)
			for <-proceed {
				yield()
			}
		})
	}()
	await(t, held)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if err := s.Occupy(ctx, func(func()) { t.Error("the only slot is held twice") }); !errs.Is(err, errs.Busy) {
		t.Errorf("second Occupy: got %v, want a timeout", err)
	}
	call := s.start("counter", "GET")
	select {
	case o := <-call:
		t.Fatalf("a call ran while the only slot was held: %+v", o)
	case <-time.After(50 * time.Millisecond):
	}
	for ran := false; !ran; {
		select {
		case o := <-call:
			ran = true
			if o.err != nil {
				t.Error(o.err)
			}
		case proceed <- true:
		}
	}
	proceed <- false
	if err := await(t, done); err != nil {
		t.Error(err)
	}
	if n := s.mustCount(t, "counter", "GET"); n != 2 { // the slot is free again
		t.Errorf("count = %d, want 2", n)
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
