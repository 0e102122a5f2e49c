//go:build slow || external || browser || soak

package lifecycle_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
	"github.com/dbbasic/station/sdk/transport"
)

var terms = testenv.Size(1, 50) // rounds of TestTermUnderLoad

// termScripts are the scripts for TestTermUnderLoad. Each call stores its key in the state.
var termScripts = map[string]string{
	"quick": `function POST(r) state.set(r.key, true) return { key = r.key } end`,
	"slow": `function POST(r)
  local began = time.now()
  while time.now() - began < 1 do end
  state.set(r.key, true)
  return { key = r.key }
end`,
	"upload": `function POST(r, call)
  state.set(r.key, files.put(r.key, call.files.f).size)
  return { key = r.key }
end`,
}

// termClients lists the clients of TestTermUnderLoad: how many there are of each kind, and which object they call.
var termClients = []struct {
	n      int
	object string
	kept   bool // reuse one connection for all calls
}{
	{40, "quick", true}, {16, "quick", false}, {1, "slow_1", true}, {1, "slow_2", false}, {1, "slow_3", true}, {5, "upload", true},
}

func termUnderLoad(t *testing.T) {
	work, scripts := t.TempDir(), ""
	scripts = filepath.Join(work, "scripts")
	if err := os.Mkdir(scripts, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, c := range termClients {
		source := termScripts[strings.TrimRight(c.object, "_123")]
		if err := os.WriteFile(filepath.Join(scripts, c.object+".lua"), []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchIn(t, work)
	pids := s.PIDs()
	var clients []*termClient
	var all sync.WaitGroup
	for _, c := range termClients {
		for range c.n {
			client := &termClient{
				addr:      strings.TrimPrefix(s.URL, "http://"),
				object:    c.object,
				keepAlive: c.kept,
				name:      fmt.Sprintf("c%d", len(clients)),
			}
			clients = append(clients, client)
			all.Go(client.run)
		}
	}
	testenv.Until(t, "each client has received a response", func() bool {
		for _, c := range clients {
			if c.succeeded.Load() == 0 {
				return false
			}
		}
		return true
	})
	began := time.Now()
	if err := s.Stop(); err != nil {
		t.Error(err)
	}
	stationtest.Within(t, "shutdown under load", time.Since(began), transport.DrainTime)
	all.Wait()
	for name, pid := range pids {
		testenv.Until(t, name+" exits", func() bool { return stationtest.Exited(pid) })
	}
	if log := s.Logs.String(); strings.Contains(log, "level=WARN") || strings.Contains(log, "level=ERROR") {
		t.Errorf("the station did not shut down cleanly:\n%s", log)
	}
	checkTerm(t, stationtest.LaunchIn(t, work), clients)
}

// checkTerm compares the responses that clients received with the stored state.
func checkTerm(t *testing.T, s *stationtest.Station, clients []*termClient) {
	t.Helper()
	stored := map[string]map[string]any{}
	succeeded := 0
	ends := map[string]int{}
	for _, c := range clients {
		keys, known := stored[c.object]
		if !known {
			var v struct{ State map[string]any }
			s.GetJSON("/api/objects/"+c.object+"/state", &v)
			keys, stored[c.object] = v.State, v.State
		}
		n := int(c.succeeded.Load())
		for i := range n {
			if keys[c.key(i)] == nil {
				t.Errorf("%s: call %d of %d returned 200, but is not in the state", c.object, i+1, n)
			}
		}
		if c.fault != nil {
			t.Errorf("%s, keep-alive %v: call %d: %v", c.object, c.keepAlive, n+1, c.fault)
		} else if keys[c.key(n)] != nil {
			t.Errorf("%s, keep-alive %v: call %d got no response (%s), but is in the state", c.object, c.keepAlive, n+1, c.end)
		}
		succeeded += n
		ends[c.end]++
	}
	t.Logf("%d calls succeeded; how the %d clients ended: %v", succeeded, len(clients), ends)
	s.Shutdown()
}

// termClient calls one object until a request receives no response.
type termClient struct {
	addr, object, name string
	keepAlive          bool
	succeeded          atomic.Int64

	end   string // how the final, unaccepted call ended
	fault error  // an outcome that no client should see
}

func (c *termClient) key(n int) string { return fmt.Sprintf("%s-%d", c.name, n) }

// run makes calls until one is refused.
func (c *termClient) run() {
	var conn net.Conn
	var in *bufio.Reader
	defer func() {
		if conn != nil {
			_ = conn.Close() // nothing is left to read
		}
	}()
	for used := false; ; used = true {
		if conn == nil {
			var err error
			if conn, err = net.Dial("tcp", c.addr); err != nil {
				conn, c.end = nil, "refused"
				if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.ECONNRESET) {
					c.fault = err
				}
				return
			}
			_ = conn.SetDeadline(time.Now().Add(stationtest.Patience)) // cannot fail on an open connection
			in, used = bufio.NewReader(conn), false
		}
		again, err := c.call(conn, in)
		switch {
		case errors.Is(err, errNoResponse) && used:
			c.end = "closed while idle"
			return
		case errors.Is(err, errNoResponse):
			c.end = "closed in the queue"
			return
		case err != nil:
			c.fault = err
			return
		}
		c.succeeded.Add(1)
		if !again || !c.keepAlive {
			_ = conn.Close() // nothing is left to read
			conn = nil
		}
	}
}

// errNoResponse means that the connection was closed before the first byte of a response.
var errNoResponse = errors.New("no response")

// call makes one call. It expects either a complete 200 response or no bytes at all.
func (c *termClient) call(conn net.Conn, in *bufio.Reader) (again bool, err error) {
	target := "/objects/" + c.object + "?key=" + c.key(int(c.succeeded.Load()))
	sent := make(chan struct{})
	go func() { // the response may arrive before the request is complete
		defer close(sent)
		if c.object == "upload" {
			_ = sendSlowly(conn, target) // a failure shows up when the response is read
			return
		}
		_, _ = io.WriteString(conn, "POST "+target+" HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n")
	}()
	defer func() { <-sent }()
	if _, err := in.Peek(1); err != nil {
		if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
			return false, fmt.Errorf("no response, and the connection is still open: %w", err)
		}
		_ = conn.Close() // aborts the upload
		return false, errNoResponse
	}
	res, err := http.ReadResponse(in, &http.Request{Method: http.MethodPost})
	if err != nil {
		return false, fmt.Errorf("truncated response: %w", err)
	}
	defer func() { _ = res.Body.Close() }() // nothing to do if closing fails
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return false, fmt.Errorf("truncated response: %w", err)
	}
	if res.StatusCode != http.StatusOK {
		return false, fmt.Errorf("%d %s", res.StatusCode, body)
	}
	return !res.Close, nil
}

// sendSlowly uploads 128 KiB, which takes about half a second.
func sendSlowly(w io.Writer, target string) error {
	const head = "--b\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\n"
	const tail = "\r\n--b--\r\n"
	const pieces, piece = 16, 8 << 10
	_, err := fmt.Fprintf(w, "POST %s HTTP/1.1\r\nHost: localhost\r\n"+
		"Content-Type: multipart/form-data; boundary=b\r\nContent-Length: %d\r\n\r\n%s",
		target, len(head)+pieces*piece+len(tail), head)
	for range pieces {
		if err != nil {
			return err
		}
		time.Sleep(30 * time.Millisecond)
		_, err = io.WriteString(w, strings.Repeat("x", piece))
	}
	if err == nil {
		_, err = io.WriteString(w, tail)
	}
	return err
}

// TestTermTwice checks that a second signal stops the station and its plugins immediately, whether or not the station has begun to handle
// the first signal.
func TestTermTwice(t *testing.T) {
	t.Run("during shutdown", func(t *testing.T) {
		termTwice(t, syscall.SIGTERM, func(s *stationtest.Station) {
			testenv.Until(t, "the station logs its shutdown", func() bool {
				return strings.Contains(s.Logs.String(), "station is stopping")
			})
		}, syscall.SIGTERM)
	})
	// The OS would merge two identical signals, and may deliver two different ones in either order.
	t.Run("at the same time", func(t *testing.T) {
		termTwice(t, syscall.SIGINT, func(*stationtest.Station) {}, syscall.SIGTERM, syscall.SIGINT)
	})
}

// termTwice sends two signals and expects the station to be killed by one of the signals in the by argument. termTwice retries if the
// machine was so busy that the call might have finished before the second signal.
func termTwice(t *testing.T, second syscall.Signal, wait func(*stationtest.Station), by ...syscall.Signal) {
	for range 5 {
		if inTime := termTwiceInACall(t, second, wait, by); inTime {
			return
		}
	}
	t.Fatal("in five attempts, the 4-second call always finished before the second signal")
}

func termTwiceInACall(t *testing.T, second syscall.Signal, wait func(*stationtest.Station), by []syscall.Signal) (inTime bool) {
	work, scripts := stationtest.WorkDir(t)
	const source = `function GET() local began = time.now() while time.now() - began < 4 do end end`
	if err := os.WriteFile(filepath.Join(scripts, "slow.lua"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	pids := s.PIDs()
	results, sentAt := make(chan stationtest.Result, 1), time.Now()
	go func() { results <- stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/objects/slow") }()
	testenv.Until(t, "the call has started", func() bool { return s.HasRunningCall("slow") || len(results) > 0 })
	if err := s.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	wait(s)
	began := time.Now()
	if err := s.Signal(second); err != nil {
		t.Fatal(err)
	}
	if time.Since(sentAt) > 3500*time.Millisecond {
		s.Kill()
		return false
	}
	<-s.Done
	for name, pid := range pids {
		testenv.Until(t, name+" exits", func() bool { return stationtest.Exited(pid) })
	}
	stationtest.Within(t, "exit after a second signal", time.Since(began), time.Second)
	if a := <-results; a.Status != 0 {
		t.Errorf("the call in flight returned %d %s; the second signal should have aborted it", a.Status, a.Body)
	}
	if status, ok := s.Cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || !status.Signaled() || !slices.Contains(by, status.Signal()) {
		t.Errorf("the station exited with %v, want one of the signals %v", s.Cmd.ProcessState, by)
	}
	return true
}
