//go:build slow || soak

package bench_test

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

var generator = flag.String("generator", "",
	"load generator for TestSpeed: wrk or go (default: wrk if it is installed and the durations are whole seconds)")

// request is an HTTP request to a station.
type request struct{ method, path, body string }

// traffic describes a closed-loop load. Each connection cycles through the order slice, starting at a different offset, and sends the
// next request as soon as the previous response arrives.
type traffic struct {
	requests    []request
	order       []int // indexes into requests; nil repeats the first request
	connections int
	host        string // the Host header; empty for the server's address
	unique      bool   // gives every request a new URL
}

// only returns traffic that consists of GET requests for one path.
func only(path string, connections int) traffic {
	return traffic{requests: []request{{http.MethodGet, path, ""}}, connections: connections}
}

// uncached is like only, but never repeats a URL, so the script runs for every request.
func uncached(path string, connections int) traffic {
	w := only(path, connections)
	w.unique = true
	return w
}

func (w traffic) at(i int) request {
	r := w.requests[0]
	if w.order != nil {
		r = w.requests[w.order[i%len(w.order)]]
	}
	if w.unique {
		r.path = stationtest.Uncached(r.path)
	}
	return r
}

// outcome is the result of a run in which every response was a 200.
type outcome struct {
	completed int
	inFlight  int // upper bound on the requests still in flight when the run ended
	took      time.Duration
	p50, p99  time.Duration
}

func (o outcome) rate() float64 { return float64(o.completed) / o.took.Seconds() }

// drive generates traffic for the duration d. It returns an error if any response is missing or not a 200, which invalidates the run.
func drive(t *testing.T, url string, w traffic, d time.Duration) (outcome, error) {
	t.Helper()
	_, missing := exec.LookPath("wrk")
	switch {
	case *generator == "go", *generator == "" && (missing != nil || d%time.Second != 0):
		return driveGo(url, w, d)
	case *generator != "" && *generator != "wrk":
		t.Fatalf("-generator is %q, want wrk or go", *generator)
	case d%time.Second != 0:
		t.Fatalf("wrk measures whole seconds, not %v", d)
	}
	return driveWrk(t, url, w, d)
}

// generatorName returns the name of the load generator that drive uses for the duration d.
func generatorName(d time.Duration) string {
	if _, missing := exec.LookPath("wrk"); *generator == "go" || *generator == "" && (missing != nil || d%time.Second != 0) {
		return "the Go generator"
	}
	return "wrk (one thread)"
}

// wrkScript sends the requests in order and prints the results on one line. For unique URLs, it appends a serial number to the
// parameter from stationtest.Uncached, which differs from run to run.
const wrkScript = `
local all, order, at = {}, {}, 0
local threads = 0
function setup(thread)
  thread:set("first", threads * 7919)
  threads = threads + 1
end
function init()
  %s
  for n in ("%s"):gmatch("%%d+") do order[#order + 1] = tonumber(n) end
  at = first
  if #all == 1 then request = function() return all[1] end end
  if %t then
    local repeated, serial = request, 0
    request = function()
      serial = serial + 1
      return (repeated():gsub(" HTTP/", "-" .. serial .. " HTTP/", 1))
    end
  end
end
function request()
  at = at %% #order + 1
  return all[order[at]]
end
function done(summary, latency)
  local e = summary.errors
  io.write(("outcome %%d %%d %%d %%d %%d %%d %%d %%d\n"):format(summary.requests, summary.duration,
    e.connect, e.read, e.write, e.status, latency:percentile(50), latency:percentile(99)))
end
`

func driveWrk(t *testing.T, url string, w traffic, d time.Duration) (outcome, error) {
	t.Helper()
	var all, order strings.Builder
	headers := fmt.Sprintf(`{ Host = %q, ["Content-Type"] = "application/json" }`, cmp.Or(w.host, strings.TrimPrefix(url, "http://")))
	for _, r := range w.requests {
		if w.unique {
			r.path = stationtest.Uncached(r.path)
		}
		fmt.Fprintf(&all, "all[#all + 1] = wrk.format(%q, %q, %s, [==[%s]==])\n", r.method, r.path, headers, r.body)
	}
	for _, n := range w.order {
		fmt.Fprint(&order, n+1, " ")
	}
	script := filepath.Join(t.TempDir(), "traffic.lua")
	if err := os.WriteFile(script, fmt.Appendf(nil, wrkScript, all.String(), order.String(), w.unique), 0o600); err != nil {
		return outcome{}, err
	}
	out, err := exec.Command("wrk", "-t1", "-c", strconv.Itoa(w.connections), "-d", fmt.Sprintf("%ds", int(d.Seconds())),
		"--timeout", "30s", "-s", script, url).CombinedOutput()
	if err != nil {
		return outcome{}, fmt.Errorf("wrk: %w\n%s", err, out)
	}
	_, line, _ := strings.Cut(string(out), "outcome ")
	var o outcome
	var took, connect, read, write, status, p50, p99 int64
	if _, err := fmt.Sscan(line, &o.completed, &took, &connect, &read, &write, &status, &p50, &p99); err != nil {
		return outcome{}, fmt.Errorf("wrk: %w in\n%s", err, out)
	}
	if connect+read+write+status > 0 {
		return outcome{}, fmt.Errorf("errors: %d connect, %d read, %d write, %d status", connect, read, write, status)
	}
	if o.completed == 0 {
		return o, fmt.Errorf("no response within %v", d)
	}
	o.inFlight = w.connections // wrk closes its connections when the run ends
	o.took, o.p50, o.p99 = micros(took), micros(p50), micros(p99)
	return o, nil
}

func micros(n int64) time.Duration { return time.Duration(n) * time.Microsecond }

func driveGo(url string, w traffic, d time.Duration) (outcome, error) {
	var mu sync.Mutex
	var all []time.Duration
	var faults []error
	var clients sync.WaitGroup
	began := time.Now()
	ctx, stop := context.WithTimeout(context.Background(), d)
	defer stop()
	for i := range w.connections {
		clients.Go(func() {
			took, err := sendOver(ctx, url, w, i)
			mu.Lock()
			defer mu.Unlock()
			all, faults = append(all, took...), append(faults, err)
		})
	}
	clients.Wait()
	o := outcome{completed: len(all), took: time.Since(began)}
	if err := errors.Join(faults...); err != nil {
		return o, err
	}
	o.p50, o.p99 = percentiles(all)
	return o, nil
}

// percentiles sorts the latencies and returns their median and 99th percentile.
func percentiles(all []time.Duration) (p50, p99 time.Duration) {
	slices.Sort(all)
	return all[len(all)/2], all[(len(all)*99+99)/100-1]
}

// sendOver sends at least one request over connection n, continues until ctx is done, and returns the latency of each response.
func sendOver(ctx context.Context, url string, w traffic, n int) (took []time.Duration, err error) {
	c := caller{addr: strings.TrimPrefix(url, "http://"), host: w.host}
	defer c.close()
	for i := n * 7919; ctx.Err() == nil || len(took) == 0; i++ {
		r := w.at(i)
		began := time.Now()
		if _, err := c.fetch(r); err != nil {
			return took, err
		}
		took = append(took, time.Since(began))
	}
	return took, nil
}

// caller is a single connection that reconnects after an error. Unlike net/http, it never resends a GET when a kept-alive connection
// was closed.
type caller struct {
	addr   string
	host   string // the Host header; empty for addr
	header string // further header lines, each ending in CRLF
	conn   net.Conn
	in     *bufio.Reader
	sent   bool // whether the station might have received the last request
}

// call sends a request and reads the response.
func (c *caller) call(r request) (status int, body []byte, err error) {
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	c.sent = false
	if c.conn == nil {
		c.conn, err = net.Dial("tcp", c.addr)
		if err != nil {
			return 0, nil, err
		}
		c.in = bufio.NewReader(c.conn)
	}
	if err := c.conn.SetDeadline(time.Now().Add(stationtest.Patience)); err != nil {
		return 0, nil, err
	}
	text := r.method + " " + r.path + " HTTP/1.1\r\nHost: " + cmp.Or(c.host, c.addr) + "\r\n" + c.header
	if r.method == http.MethodPost {
		text += "Content-Type: application/json\r\nContent-Length: " + strconv.Itoa(len(r.body)) + "\r\n"
	}
	c.sent = true
	if _, err := io.WriteString(c.conn, text+"\r\n"+r.body); err != nil {
		return 0, nil, err
	}
	res, err := http.ReadResponse(c.in, &http.Request{Method: r.method})
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = res.Body.Close() }() // nothing to do if closing fails
	if body, err = io.ReadAll(res.Body); err != nil {
		return 0, nil, err
	}
	if res.Close {
		c.close()
	}
	return res.StatusCode, body, nil
}

// fetch is like call, but returns an error for any status other than 200.
func (c *caller) fetch(r request) ([]byte, error) {
	status, body, err := c.call(r)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%d %.300s", status, body)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", r.method, r.path, err)
	}
	return body, nil
}

func (c *caller) close() {
	if c.conn != nil {
		_ = c.conn.Close() // nothing to do if closing fails
		c.conn = nil
	}
}
