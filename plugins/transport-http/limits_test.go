package transporthttp

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/transport"
)

// TestDrainIsBounded checks that shutdown waits no longer than DrainTime for a request that never finishes.
func TestDrainIsBounded(t *testing.T) {
	held := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	withTransport(t, nil, held, func(t *testing.T, dial func() net.Conn, end func() time.Duration) {
		conn := dial()
		defer func() { _ = conn.Close() }()
		_, _ = io.WriteString(conn, request)
		synctest.Wait()
		if took := end(); took != transport.DrainTime {
			t.Errorf("Serve returned after %v, want %v", took, transport.DrainTime)
		}
	})
}

// TestShutdownWithSilentConn checks that a connection that never sent a byte does not delay shutdown.
func TestShutdownWithSilentConn(t *testing.T) {
	withTransport(t, nil, hello, func(t *testing.T, dial func() net.Conn, end func() time.Duration) {
		silent := dial()
		defer func() { _ = silent.Close() }()
		synctest.Wait()
		if took := end(); took > time.Second {
			t.Errorf("Serve returned after %v", took)
		}
	})
}

// TestShutdownWithIdleConn checks that an idle keep-alive connection does not delay shutdown, and that a request
// arriving during shutdown gets a response with "Connection: close".
func TestShutdownWithIdleConn(t *testing.T) {
	withTransport(t, nil, hello, func(t *testing.T, dial func() net.Conn, end func() time.Duration) {
		idle, late := dial(), dial()
		for _, c := range []net.Conn{idle, late} {
			defer func() { _ = c.Close() }()
			go func() { _, _ = io.WriteString(c, request) }()
			if got, _ := readResponse(t, c); got.StatusCode != http.StatusOK || got.Close {
				t.Errorf("before shutdown: status %d, close %v; want 200, false", got.StatusCode, got.Close)
			}
		}
		synctest.Wait()
		took := make(chan time.Duration)
		go func() { took <- end() }()
		time.Sleep(silentTime / 2)
		go func() { _, _ = io.WriteString(late, request) }()
		if got, _ := readResponse(t, late); got.StatusCode != http.StatusOK || !got.Close {
			t.Errorf("during shutdown: status %d, close %v; want 200, true", got.StatusCode, got.Close)
		}
		if n, err := idle.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the idle connection got %d bytes, %v", n, err)
		}
		if d := <-took; d > time.Second {
			t.Errorf("Serve returned after %v", d)
		}
	})
}

// TestShutdownWithQueuedConns checks that connections that are in the listen queue when shutdown begins are still accepted.
func TestShutdownWithQueuedConns(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	const n = 20
	for range n {
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
	}
	l := limitConns(ln, 2*n)
	l.stopAccepting()
	l.last = time.Now().Add(time.Minute) // allow for a slow machine
	accepted := 0
	for began := time.Now(); accepted < n && time.Since(began) < time.Minute; {
		if c, err := l.Accept(); err == nil {
			accepted++
			_ = c.Close()
		}
	}
	if accepted != n {
		t.Errorf("accepted %d of %d queued connections", accepted, n)
	}
	_ = l.Close()
}

// TestSlowHeadersAndIdle checks that connections are closed after the header timeout and the idle timeout.
func TestSlowHeadersAndIdle(t *testing.T) {
	withTransport(t, nil, hello, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		slow := dial()
		defer func() { _ = slow.Close() }()
		_, _ = io.WriteString(slow, "GET /objects/a HTTP/1.1\r\nHost:")
		start := time.Now()
		_, _ = io.Copy(io.Discard, slow)
		if took := time.Since(start); took != headerTime {
			t.Errorf("a connection with slow headers was closed after %v, want %v", took, headerTime)
		}
		idle := dial()
		defer func() { _ = idle.Close() }()
		go func() { _, _ = io.WriteString(idle, request) }()
		readResponse(t, idle)
		start = time.Now()
		_, _ = io.Copy(io.Discard, idle)
		if took := time.Since(start); took != idleTime {
			t.Errorf("an idle connection was closed after %v, want %v", took, idleTime)
		}
	})
}

// TestMaxConnections checks that a connection beyond the limit waits while all open connections have requests in
// progress.
func TestMaxConnections(t *testing.T) {
	var served atomic.Int64
	held := func(_ http.ResponseWriter, r *http.Request) {
		served.Add(1)
		<-r.Context().Done()
	}
	withTransport(t, map[string]string{"max_connections": "2"}, held, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		var conns []net.Conn
		for range 3 {
			c := dial()
			defer func() { _ = c.Close() }()
			go func() { _, _ = io.WriteString(c, request) }()
			conns = append(conns, c)
		}
		time.Sleep(time.Minute)
		if n := served.Load(); n != 2 {
			t.Errorf("%d connections were served, want 2", n)
		}
		_ = conns[0].Close()
		synctest.Wait()
		if served.Load() != 3 {
			t.Error("the third connection was not served after the first had ended")
		}
	})
}

// TestLimitConns checks that connections beyond the limit wait, and that Close ends the wait.
func TestLimitConns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipes{conns: make(chan net.Conn, 3), done: make(chan struct{})}
		ln := limitConns(p, 2)
		for range 3 {
			p.dial()
		}
		first, _ := ln.Accept()
		second, _ := ln.Accept()
		third := make(chan net.Conn)
		go func() { c, _ := ln.Accept(); third <- c }()
		synctest.Wait()
		select {
		case <-third:
			t.Fatal("a third connection was accepted")
		default:
		}
		_ = first.Close()
		_ = first.Close() // a second Close must not free another slot
		<-third
		go func() { c, _ := ln.Accept(); third <- c }()
		synctest.Wait()
		_ = ln.Close()
		if c := <-third; c != nil {
			t.Error("a closed listener returned a connection")
		}
		_ = second.Close()
	})
}

func TestHeadersTooLarge(t *testing.T) {
	withTransport(t, nil, hello, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		for size, want := range map[int]int{headerBytes - 200: http.StatusOK, headerBytes: http.StatusRequestHeaderFieldsTooLarge} {
			conn := dial()
			go func() {
				_, _ = io.WriteString(conn, strings.Replace(request, "\r\n", "\r\nX-Big: "+strings.Repeat("x", size)+"\r\n", 1))
			}()
			if got, _ := readResponse(t, conn); got.StatusCode != want {
				t.Errorf("headers of %d bytes got %d, want %d", size, got.StatusCode, want)
			}
			_ = conn.Close()
		}
	})
}

// TestProxiedConnection checks that once a request is marked as proxied, so are all later requests on its connection.
func TestProxiedConnection(t *testing.T) {
	station := func(w http.ResponseWriter, r *http.Request) {
		name, value := transport.ProxyMark(r)
		_, _ = io.WriteString(w, name+" "+value)
	}
	withTransport(t, nil, station, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		conn := dial()
		defer func() { _ = conn.Close() }()
		for _, c := range [][2]string{
			{"", " "},
			{"X-Forwarded-For: 192.0.2.1\r\n", "X-Forwarded-For 192.0.2.1"},
			{"", "X-Forwarded-For 192.0.2.1"},
		} {
			go func() { _, _ = io.WriteString(conn, strings.TrimSuffix(request, "\r\n")+c[0]+"\r\n") }()
			if got, _ := readResponse(t, conn); got.body != c[1] {
				t.Errorf("with %q the station sees %q, want %q", c[0], got.body, c[1])
			}
		}
	})
}

// TestAccessLog checks that each request gets one log entry, without its query or any secret in its path.
func TestAccessLog(t *testing.T) {
	var log strings.Builder
	h := &handler{log: slog.New(slog.NewTextHandler(&log, nil)), stopping: t.Context(), counts: &counts{}}
	h.station = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Request-Id", "tour-1")
		if strings.HasPrefix(r.URL.Path, "/reset/") {
			r.Pattern = "/reset/…" // the station redacts the path like this
		}
		if r.URL.Query().Has("none") {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusCreated)
		hello(w, r)
		if r.URL.Query().Has("breaks") {
			panic(http.ErrAbortHandler)
		}
	})
	send := func(method, target string) string {
		defer func() { _ = recover() }() // from an aborted response
		log.Reset()
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(method, target, http.NoBody))
		return log.String()
	}
	send("POST", "/objects/a")
	if log.Len() > 0 {
		t.Errorf("logged %q without access_log, want nothing", log.String())
	}
	h.accessLog = true
	long := "/" + strings.Repeat("x", 2*longestPath)
	for target, want := range map[string]string{
		"/objects/a?password=secret":      `path=/objects/a status=201 bytes=5 duration_ms=[0-9.]+ object=a`,
		"/objects/a/":                     `path=/objects/a/ status=201 bytes=5 duration_ms=[0-9.]+ object=a`,
		"/api/objects/b@here/state":       `path=/api/objects/b@here/state status=201 bytes=5 duration_ms=[0-9.]+ object=b`,
		"/objects/a?breaks&secret=secret": `path=/objects/a status=201 bytes=5 duration_ms=[0-9.]+ object=a broken_off=true`,
		"/a%0Alevel=ERROR":                `path="/a\\nlevel=ERROR" status=201 bytes=5 duration_ms=[0-9.]+`,
		"/reset/secret":                   `path=/reset/… status=201 bytes=5 duration_ms=[0-9.]+`,
		"/login/ada/secret?none":          `path=/… status=0 bytes=0 duration_ms=[0-9.]+ broken_off=true`,
		long:                              `path=` + long[:longestPath] + `… status=201 bytes=5 duration_ms=[0-9.]+`,
	} {
		send("POST", target)
		want = `^time=\S+ level=INFO msg=request request_id=tour-1 client=192.0.2.1 host=example.com method=POST ` + want + "\n$"
		if got := log.String(); !regexp.MustCompile(want).MatchString(got) || strings.Contains(got, "secret") {
			t.Errorf("%.100s is logged as %q, want %q", target, got, want)
		}
	}
}
