package metrics

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

func text(t *testing.T, p *Page) string {
	t.Helper()
	text, err := p.Text()
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestPage(t *testing.T) {
	calls, commits := NewCalls(), NewCommits()
	shop := calls.Class("shop/cart/add.lua")
	shop.Count("GET", nil, 2*time.Millisecond)
	shop.Count("GET", errs.New(errs.Refused, "sold_out", "Sold out."), time.Second)
	shop.Count("POST", errors.New("any"), time.Minute)
	calls.Class("hello.lua").Count("BREW", nil, 0)
	calls.Class("").Count("GET", errs.New(errs.NotFound, "", "No."), 0)
	commits.Batch(3, 2, time.Millisecond)
	wait := plugin.NewBuckets(0.1, 1)
	wait.Observe(0.5)
	waits := wait.Metric("fsync_duration_seconds", "Syncs.")
	var p Page
	p.Calls(calls)
	p.Commits(commits)
	p.Gauge("station_info", "This.", 1, "station", "here", "version", "1.2.3")
	p.Metric("station_storage_fsync_duration_seconds", &waits, "plugin", "tsv")
	p.Metric("station_transport_requests_total", &plugin.Metric{
		Help: "Requests.", Type: plugin.Counter, Label: "status",
		Samples: []plugin.Sample{{Label: "2xx", Value: 7}, {Label: "5xx", Value: 1}},
	}, "plugin", "http")
	conflicting := &plugin.Metric{Help: "Something else.", Type: plugin.Counter, Samples: plugin.One(9)}
	p.Metric("station_transport_requests_total", conflicting, "plugin", "other")
	text := text(t, &p)
	for _, want := range []string{
		`station_calls_total{class="shop",method="GET",outcome="ok"} 1`,
		`station_calls_total{class="shop",method="GET",outcome="refused"} 1`,
		`station_calls_total{class="shop",method="POST",outcome="internal"} 1`,
		`station_calls_total{class=".",method="other",outcome="ok"} 1`,
		`station_calls_total{class="_unknown",method="GET",outcome="not_found"} 1`,
		`station_call_duration_seconds_bucket{class="shop",method="GET",le="0.0025"} 1`,
		`station_call_duration_seconds_bucket{class="shop",method="POST",le="30"} 0`,
		`station_call_duration_seconds_count{class="shop",method="POST"} 1`,
		`station_call_duration_seconds_sum{class="shop",method="GET"} 1.002`,
		`station_commits_total{outcome="durable"} 2`,
		`station_commits_total{outcome="failed"} 1`,
		`station_commit_batch_size_bucket{le="4"} 1`,
		`station_info{station="here",version="1.2.3"} 1`,
		`station_storage_fsync_duration_seconds_bucket{plugin="tsv",le="1"} 1`,
		`station_transport_requests_total{plugin="http",status="2xx"} 7`,
	} {
		if !strings.Contains(text, want+"\n") {
			t.Errorf("the page does not contain %s", want)
		}
	}
	for _, not := range []string{"sold_out", `plugin="other"`} {
		if strings.Contains(text, not) {
			t.Errorf("the page should not contain %s", not)
		}
	}
	if t.Failed() {
		t.Log(text)
	}
}

// TestLabelsAreBounded checks that 2,000 objects, each with its own folder and error code, produce no more series than 30 objects do.
func TestLabelsAreBounded(t *testing.T) {
	series := func(objects int) int {
		calls := NewCalls()
		var all sync.WaitGroup
		for worker := range 4 {
			all.Go(func() {
				for i := worker; i < objects; i += 4 {
					class := calls.Class(fmt.Sprintf("folder%d/o%d.lua", i, i))
					for _, method := range []string{"GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS", fmt.Sprint("X", i)} {
						class.Count(method, &errs.Error{Kind: errs.Refused, Code: fmt.Sprintf("code_%d", i), Status: 400 + i%100}, 0)
						class.Count(method, &errs.Error{Kind: errs.Kind(i % 250)}, 0)
					}
				}
			})
		}
		all.Wait()
		for i := range 250 { // count every error kind, so that both pages have all of them
			for _, class := range calls.all() {
				for _, method := range methods {
					class.Count(method, &errs.Error{Kind: errs.Kind(i)}, 0)
				}
			}
		}
		var p Page
		p.Calls(calls)
		text := text(t, &p)
		if strings.Contains(text, "code_") {
			t.Error("a script's error code appears as a label")
		}
		return strings.Count(text, "\n")
	}
	few, many := series(30), series(2000)
	if few != many || many > 12_000 {
		t.Errorf("30 objects produce %d lines and 2,000 produce %d", few, many)
	}
}

func TestNilCountsNothing(t *testing.T) {
	var calls *Calls
	calls.Class("a/b.lua").Count("GET", nil, 0)
	var commits *Commits
	commits.Batch(1, 1, 0)
}

func TestCountAllocatesNothing(t *testing.T) {
	class := NewCalls().Class("a/b.lua")
	err := error(&errs.Error{Kind: errs.Refused})
	class.Count("GET", nil, 0)
	allocs := testing.AllocsPerRun(1000, func() {
		class.Count("GET", nil, time.Millisecond)
		class.Count("GET", err, time.Millisecond)
	})
	if allocs != 0 {
		t.Errorf("got %v allocations, want 0", allocs)
	}
}

func BenchmarkCount(b *testing.B) {
	class := NewCalls().Class("a/b.lua")
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			began := time.Now()
			class.Count("GET", nil, time.Since(began))
		}
	})
}
