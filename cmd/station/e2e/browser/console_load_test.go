//go:build browser

package browser_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/tracing"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

const (
	longestTask  = 100 * time.Millisecond // users notice when a page blocks for longer
	consoleShare = 0.05                   // the fraction of one CPU that the station may spend on an open console
	watchTime    = 20 * time.Second
)

// TestConsoleUnderLoad checks that the console stays responsive and cheap with 1,000 objects and 10,000 log entries per minute. It measures
// CPU time, which depends little on the machine's load.
func TestConsoleUnderLoad(t *testing.T) {
	scripts := t.TempDir()
	for i := range 1000 {
		folder := filepath.Join(scripts, fmt.Sprintf("area%d", i%20))
		if err := os.MkdirAll(folder, 0o700); err != nil {
			t.Fatal(err)
		}
		const text = `function GET() for i = 1, 10 do log.info("made one", { number = i }) end ` +
			`if math.random(20) == 1 then error("no price") end end`
		if err := stationtest.WriteNew(filepath.Join(folder, fmt.Sprintf("thing%d.lua", i)), text); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.Launch(t, stationtest.ServeCommand(t, scripts, t.TempDir()))
	end := generateLogs(s)
	defer end()
	used := func() float64 {
		before, began := stationtest.CPUTime(s.PIDs()), time.Now()
		time.Sleep(watchTime)
		return float64(stationtest.CPUTime(s.PIDs())-before) / float64(time.Since(began))
	}
	alone := used()

	o := newOperator(t, s.URL)
	trace := o.trace()
	o.open("")
	o.waitForText("no price")
	overview := used() - alone
	o.open("logs")
	o.waitForText("made one")
	logs := used() - alone
	longest := trace()
	t.Logf("longest page task: %v; station CPU: %.1f%% for the overview, %.1f%% for the logs", longest, 100*overview, 100*logs)
	if limit := longestTask; longest == 0 || stationtest.Strict && longest > limit || longest > 5*limit {
		t.Errorf("the longest task took %v, want at most %v", longest, limit)
	}
	if stationtest.Strict && max(overview, logs) > consoleShare {
		t.Errorf("the console costs the station more than %.0f%% of a CPU", 100*consoleShare)
	}
}

// generateLogs calls objects so that they log 10,000 entries per minute, until end is called.
func generateLogs(s *stationtest.Station) (end func()) {
	done := make(chan struct{})
	var calls sync.WaitGroup
	calls.Go(func() {
		pace := time.NewTicker(time.Minute / 1000)
		defer pace.Stop()
		for i := 0; ; i++ {
			select {
			case <-done:
				return
			case <-pace.C:
				stationtest.Get(s.T.Context(), http.DefaultClient, fmt.Sprintf("%s/objects/area%d_thing%d", s.URL, i%20, i%1000))
			}
		}
	})
	return sync.OnceFunc(func() { close(done); calls.Wait() })
}

// trace starts a browser trace. The returned function stops the trace and returns the CPU time of the page's longest task.
func (o operator) trace() (end func() time.Duration) {
	o.t.Helper()
	var mu sync.Mutex
	var events []traceEvent
	complete := make(chan struct{})
	if err := chromedp.Listen(o.ctx, func(event any) {
		switch event := event.(type) {
		case *tracing.EventDataCollected:
			mu.Lock()
			defer mu.Unlock()
			for _, text := range event.Value {
				var e traceEvent
				if json.Unmarshal(text, &e) == nil { // the events that fail to decode are irrelevant
					events = append(events, e)
				}
			}
		case *tracing.EventTracingComplete:
			close(complete)
		}
	}); err != nil {
		o.t.Fatal(err)
	}
	categories := []string{"toplevel", "devtools.timeline", "disabled-by-default-devtools.timeline"}
	params := tracing.StartParams{TraceConfig: &tracing.TraceConfig{IncludedCategories: categories}}
	if _, err := chromedp.Call(o.ctx, tracing.Start, params); err != nil {
		commandFailed(o.t, err)
	}
	return func() time.Duration {
		o.t.Helper()
		if _, err := chromedp.Call(o.ctx, tracing.End, cdp.Empty{}); err != nil {
			commandFailed(o.t, err)
		}
		<-complete
		mu.Lock()
		defer mu.Unlock()
		return longestPageTask(events)
	}
}

// traceEvent is an event in a browser trace.
type traceEvent struct {
	Name string
	Pid  int
	Tid  int
	Tdur float64 // CPU time in microseconds
	Args struct {
		Data struct {
			ProcessID int `json:"processId"` // the page's process, in FrameCommittedInBrowser
		}
	}
}

// longestPageTask returns the CPU time of the longest task on the main thread of any page.
func longestPageTask(events []traceEvent) (longest time.Duration) {
	pages := map[int]bool{}
	for i := range events {
		if events[i].Name == "FrameCommittedInBrowser" {
			pages[events[i].Args.Data.ProcessID] = true
		}
	}
	for i := range events {
		if e := &events[i]; e.Name == "ThreadControllerImpl::RunTask" && e.Pid == e.Tid && pages[e.Pid] {
			longest = max(longest, time.Duration(e.Tdur*float64(time.Microsecond)))
		}
	}
	return longest
}
