package recorder_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/recorder"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// add records a call that ended with status.
func add(c *recorder.Calls, to *recorder.List, status int, call model.Call) {
	c.Add(to, &kernel.CallEvent{Call: &call, Memo: &model.Memo{}, Version: 3, Status: status, Failed: status >= 500, Started: time.Now()})
}

// ids returns the request IDs of an object's calls.
func ids(c *recorder.Calls, l *recorder.List) string {
	var all []string
	for _, e := range c.Of(l, "") {
		all = append(all, e.RequestID)
	}
	return strings.Join(all, " ")
}

func TestPerObjectLimit(t *testing.T) {
	c := recorder.New(recorder.DefaultLimit)
	var busy, calm recorder.List
	add(c, &calm, 200, model.Call{RequestID: "calm"})
	for i := range 10 * recorder.PerObject {
		add(c, &busy, 200, model.Call{RequestID: fmt.Sprint(i)})
	}
	if n := len(c.Of(&busy, "")); n != recorder.PerObject || !strings.HasPrefix(ids(c, &busy), "999 998 ") {
		t.Errorf("%d calls are kept: %s", n, ids(c, &busy))
	}
	if got := ids(c, &calm); got != "calm" {
		t.Errorf("the busy object evicted another object's calls, leaving %q", got)
	}
}

// TestReplayedCallIsKept checks that a call under investigation is not evicted while the object keeps failing.
func TestReplayedCallIsKept(t *testing.T) {
	c := recorder.New(recorder.DefaultLimit)
	var l recorder.List
	for i := range 10 * recorder.PerObject {
		add(c, &l, 500, model.Call{RequestID: fmt.Sprint(i)})
		if i < 2 || i%90 == 0 { // these calls are protected from now on
			if _, _, err := c.Recorded(&l, "a", fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
	}
	got := ids(c, &l)
	if len(c.Of(&l, "")) != recorder.PerObject || !strings.HasPrefix(got, "999 998 ") || !strings.HasSuffix(got, " 180 90 1 0") {
		t.Errorf("these calls are left: %s", got)
	}
}

func TestListingShowsNewestCallsInFull(t *testing.T) {
	c := recorder.New(recorder.DefaultLimit)
	var l recorder.List
	for i := range recorder.PerObject {
		form := []model.Field{{Name: "text", Value: strings.Repeat("x", 60_000)}}
		add(c, &l, 500, model.Call{RequestID: fmt.Sprint(i), RawQuery: "a=1", Form: form})
	}
	all, bytes := c.Of(&l, ""), 0
	for _, e := range all {
		for _, f := range e.Sent.Form {
			bytes += len(f.Value)
		}
	}
	last := all[recorder.PerObject-1]
	if len(all) != recorder.PerObject || all[0].Omitted || !last.Omitted || last.Query != "" || last.Sent.Size == 0 ||
		bytes < 900_000 || bytes > 1<<20 {
		t.Errorf("%d calls are listed with %d bytes, the last one as %+v", len(all), bytes, last)
	}
	if one := c.Of(&l, "0"); len(one) != 1 || one[0].Omitted || len(one[0].Sent.Form) != 1 {
		t.Errorf("a call requested by ID is listed as %+v, want it in full", one)
	}
}

// TestSuccessfulCallsDoNotEvictFailedOnes checks that failed calls survive both the per-object limit and the memory limit for
// other calls.
func TestSuccessfulCallsDoNotEvictFailedOnes(t *testing.T) {
	c := recorder.New(300_000)
	var shop, other recorder.List
	add(c, &shop, 200, model.Call{RequestID: "ok"})
	add(c, &shop, 500, model.Call{RequestID: "night"})
	for i := range 2 * recorder.PerObject {
		add(c, &shop, 200, model.Call{RequestID: fmt.Sprint(i)})
		add(c, &other, 200, model.Call{RawQuery: strings.Repeat("x", 30_000)})
	}
	add(c, &shop, 500, model.Call{RequestID: "day"})
	add(c, &shop, 200, model.Call{RequestID: "last"})
	if got := ids(c, &shop); got != "last day 199 198 night" {
		t.Errorf("these calls are left: %s", got)
	}
}

func TestOldestCallIsEvictedFirst(t *testing.T) {
	c := recorder.New(400_000)
	var lists [3]recorder.List
	large := strings.Repeat("x", 30_000)
	for i := range 6 {
		add(c, &lists[i%3], 200, model.Call{RequestID: fmt.Sprint(i), RawQuery: large})
	}
	if got := fmt.Sprintf("%s|%s|%s", ids(c, &lists[0]), ids(c, &lists[1]), ids(c, &lists[2])); got != "3|4|5" {
		t.Errorf("remaining calls = %s, want 3|4|5", got)
	}
	c.Forget(&lists[1])
	add(c, &lists[0], 200, model.Call{RequestID: "6", RawQuery: large})
	if got := fmt.Sprintf("%s|%s|%s", ids(c, &lists[0]), ids(c, &lists[1]), ids(c, &lists[2])); got != "6 3||5" {
		t.Errorf("remaining calls after Forget = %s, want 6 3||5", got)
	}
}

func TestReplayNeedsWholeRequest(t *testing.T) {
	c := recorder.New(recorder.DefaultLimit)
	var l recorder.List
	body := []byte(`{"n":1}`)
	add(c, &l, 500, model.Call{RequestID: "failed", Method: "POST", Type: "application/json", Body: body})
	add(c, &l, 200, model.Call{RequestID: "ok"})
	add(c, &l, 500, model.Call{RequestID: "large", Body: make([]byte, recorder.MaxRequest+1)})
	add(c, &l, 500, model.Call{RequestID: "upload", Uploads: []model.Uploaded{{Name: "cat.png"}}})
	body[0] = '!'
	for range 2 {
		call, _, err := c.Recorded(&l, "a", "failed")
		if err != nil || string(call.Body) != `{"n":1}` || call.Method != "POST" {
			t.Fatalf("Recorded = %+v, %v; want the original call", call, err)
		}
		call.Body[0] = '?' // the caller owns its copy
	}
	longError := errs.New(errs.Script, "", "shop.lua:7: %s", strings.Repeat("x", 1000))
	c.Add(&l, &kernel.CallEvent{Call: &model.Call{}, Memo: &model.Memo{}, Err: longError, Failed: true, Started: time.Now()})
	if got := c.Of(&l, "")[0].Error; !strings.HasPrefix(got, "shop.lua:7: x") || len(got) > 500 {
		t.Errorf("the message is %q", got)
	}
	for requestID, want := range map[string]string{
		"ok": "status 200", "large": "65537 bytes", "upload": `"cat.png"`, "other": `no recent call "other"`,
	} {
		if _, _, err := c.Recorded(&l, "a", requestID); err == nil || !strings.Contains(errs.From(err).Text(), want) {
			t.Errorf("%s: got %v, want an error containing %s", requestID, err, want)
		}
	}
}

// TestReplayHappensOnce checks that only one of several concurrent replays succeeds, and that replaying again requires force.
func TestReplayHappensOnce(t *testing.T) {
	c := recorder.New(recorder.DefaultLimit)
	var l recorder.List
	add(c, &l, 500, model.Call{RequestID: "night", Method: "POST"})
	var wg sync.WaitGroup
	var made atomic.Int32
	for range 20 {
		wg.Go(func() {
			if call, err := c.Replay(&l, "a", "night", "day", false); err == nil && call.Method == "POST" {
				made.Add(1)
			} else if !errs.Is(err, errs.Conflict) || !strings.Contains(errs.From(err).Text(), " as day.") {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := made.Load(); n != 1 {
		t.Errorf("the call was replayed %d times, want 1", n)
	}
	if _, err := c.Replay(&l, "a", "night", "noon", true); err != nil {
		t.Error(err)
	}
	if _, _, err := c.Recorded(&l, "a", "night"); err != nil {
		t.Errorf("a dry run should always be allowed, got %v", err)
	}
	if got := c.Of(&l, "")[0].ReplayedAs; got != "noon" {
		t.Errorf("ReplayedAs = %q, want noon", got)
	}
}

// TestMemoryIsBounded measures the memory used by calls to 100,000 objects, including failed calls with large bodies.
func TestMemoryIsBounded(t *testing.T) {
	lists := make([]recorder.List, 100_000)
	before := testenv.LiveHeap()
	c := recorder.New(recorder.DefaultLimit)
	for i := range 3 * len(lists) {
		call := model.Call{
			RequestID: fmt.Sprintf("0190b3c6-2f6a-7c3e-8a52-%012x", i), Method: "POST", Route: "/orders", RawQuery: "page=2",
			Header: []model.Field{{Name: "Host", Value: "shop.example.com"}, {Name: "User-Agent", Value: "curl/8.5"}},
			Body:   []byte(`{"a":1}`),
		}
		status := 200
		if i%10 == 0 {
			status = 500
		}
		if i%1000 == 0 {
			call.Body = make([]byte, 40_000)
		}
		add(c, &lists[i%len(lists)], status, call)
	}
	took := testenv.LiveHeap() - before
	if took > recorder.DefaultLimit || took < recorder.DefaultLimit*3/4 {
		t.Errorf("the calls use %d MiB, want up to %d", took>>20, recorder.DefaultLimit>>20)
	}
	runtime.KeepAlive(c)
	runtime.KeepAlive(lists)
}

// TestConcurrentUse records, lists, replays and forgets calls concurrently, for the race detector.
func TestConcurrentUse(t *testing.T) {
	c := recorder.New(200_000)
	lists := make([]recorder.List, 3)
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for n := range 60 {
				l := &lists[(i+n)%len(lists)]
				add(c, l, 200+300*(n%2), model.Call{RequestID: "r", RawQuery: "a=b", Body: []byte("text")})
				for _, e := range c.Of(l, "") {
					if e.RequestID != "r" || e.Query != "a=b" {
						t.Errorf("unexpected call %+v", e)
					}
				}
				if _, _, err := c.Recorded(l, "a", "r"); err != nil && !errs.Is(err, errs.Conflict) && !errs.Is(err, errs.NotFound) {
					t.Error(err)
				}
				if n%20 == 19 {
					c.Forget(l)
				}
			}
		})
	}
	wg.Wait()
	for i := range lists {
		c.Forget(&lists[i])
		add(c, &lists[i], 200, model.Call{RequestID: "last"})
		if got := ids(c, &lists[i]); got != "last" {
			t.Errorf("got calls %q, want only the last", got)
		}
	}
}

func BenchmarkAdd(b *testing.B) {
	c := recorder.New(recorder.DefaultLimit)
	for _, objects := range []int{1, 100_000} {
		b.Run(fmt.Sprint(objects), func(b *testing.B) {
			lists := make([]recorder.List, objects)
			call := model.Call{RequestID: "0190b3c6-2f6a-7c3e-8a52-000000000000", Method: "GET", Route: "/"}
			e := kernel.CallEvent{Call: &call, Memo: &model.Memo{}, Status: 200}
			b.ReportAllocs()
			for i := range b.N {
				c.Add(&lists[i%objects], &e)
			}
		})
	}
}
