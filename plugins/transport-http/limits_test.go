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

// TestDrainIsBounded: a call that does not end is given up after DrainTime.
func TestDrainIsBounded(t *testing.T) {
	held := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	inTime(t, nil, held, func(t *testing.T, dial func() net.Conn, end func() time.Duration) {
		conn := dial()
		defer func() { _ = conn.Close() }()
		_, _ = io.WriteString(conn, request)
		synctest.Wait()
		if took := end(); took != transport.DrainTime {
			t.Errorf("Serve returned after %v, want %v", took, transport.DrainTime)
		}
	})
}

// TestSilentAtTheEnd: a connection that never spoke does not hold up the end.
func TestSilentAtTheEnd(t *testing.T) {
	inTime(t, nil, hello, func(t *testing.T, dial func() net.Conn, end func() time.Duration) {
		silent := dial()
		defer func() { _ = silent.Close() }()
		synctest.Wait()
		if took := end(); took > time.Second {
			t.Errorf("Serve returned after %v", took)
		}
	})
}

// TestIdleAtTheEnd: a kept connection that waits for its next request does not hold
// up the end. One on which that arrives just then gets its answer, and is told that
// it was the last one.
func TestIdleAtTheEnd(t *testing.T) {
	inTime(t, nil, hello, func(t *testing.T, dial func() net.Conn, end func() time.Duration) {
		idle, late := dial(), dial()
		for _, c := range []net.Conn{idle, late} {
			defer func() { _ = c.Close() }()
			go func() { _, _ = io.WriteString(c, request) }()
			if got, _ := readAnswer(t, c); got.StatusCode != http.StatusOK || got.Close {
				t.Errorf("before the end: %d, the last %v", got.StatusCode, got.Close)
			}
		}
		synctest.Wait()
		took := make(chan time.Duration)
		go func() { took <- end() }()
		time.Sleep(silentTime / 2)
		go func() { _, _ = io.WriteString(late, request) }()
		if got, _ := readAnswer(t, late); got.StatusCode != http.StatusOK || !got.Close {
			t.Errorf("at the end: %d, the last %v", got.StatusCode, got.Close)
		}
		if n, err := idle.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the idle connection got %d bytes, %v", n, err)
		}
		if d := <-took; d > time.Second {
			t.Errorf("Serve returned after %v", d)
		}
	})
}

// TestQueueAtTheEnd: connections that wait in the listener's queue when the end
// begins are answered.
func TestQueueAtTheEnd(t *testing.T) {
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
	l.last = time.Now().Add(time.Minute) // so that a slow machine has the time
	taken := 0
	for began := time.Now(); taken < n && time.Since(began) < time.Minute; {
		if c, err := l.Accept(); err == nil {
			taken++
			_ = c.Close()
		}
	}
	if taken != n {
		t.Errorf("%d of %d connections in the queue were taken", taken, n)
	}
	_ = l.Close()
}

// TestSlowHeadersAndIdle: a connection that says nothing is closed.
func TestSlowHeadersAndIdle(t *testing.T) {
	inTime(t, nil, hello, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		slow := dial()
		defer func() { _ = slow.Close() }()
		_, _ = io.WriteString(slow, "GET /objects/a HTTP/1.1\r\nHost:")
		start := time.Now()
		_, _ = io.Copy(io.Discard, slow)
		if took := time.Since(start); took != headerTime {
			t.Errorf("slow headers were given %v, want %v", took, headerTime)
		}
		idle := dial()
		defer func() { _ = idle.Close() }()
		go func() { _, _ = io.WriteString(idle, request) }()
		readAnswer(t, idle)
		start = time.Now()
		_, _ = io.Copy(io.Discard, idle)
		if took := time.Since(start); took != idleTime {
			t.Errorf("an idle connection was given %v, want %v", took, idleTime)
		}
	})
}

// TestMaxConnections checks that a connection beyond the limit waits while the others have requests in progress.
func TestMaxConnections(t *testing.T) {
	var served atomic.Int64
	held := func(_ http.ResponseWriter, r *http.Request) {
		served.Add(1)
		<-r.Context().Done()
	}
	inTime(t, map[string]string{"max_connections": "2"}, held, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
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

// TestLimitConns: connections beyond the limit wait, and Close ends the wait.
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
		_ = first.Close() // once is enough to free one slot, twice frees no second
		<-third
		go func() { c, _ := ln.Accept(); third <- c }()
		synctest.Wait()
		_ = ln.Close()
		if c := <-third; c != nil {
			t.Error("a closed listener gave a connection")
		}
		_ = second.Close()
	})
}

func TestHeadersTooLarge(t *testing.T) {
	inTime(t, nil, hello, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		for size, want := range map[int]int{headerBytes - 200: http.StatusOK, headerBytes: http.StatusRequestHeaderFieldsTooLarge} {
			conn := dial()
			go func() {
				_, _ = io.WriteString(conn, strings.Replace(request, "\r\n", "\r\nX-Big: "+strings.Repeat("x", size)+"\r\n", 1))
			}()
			if got, _ := readAnswer(t, conn); got.StatusCode != want {
				t.Errorf("headers of %d bytes got %d, want %d", size, got.StatusCode, want)
			}
			_ = conn.Close()
		}
	})
}

// TestProxiedConnection: what shows that a proxy sent one request holds for those behind it.
func TestProxiedConnection(t *testing.T) {
	station := func(w http.ResponseWriter, r *http.Request) {
		name, value := transport.ProxyMark(r)
		_, _ = io.WriteString(w, name+" "+value)
	}
	inTime(t, nil, station, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		conn := dial()
		defer func() { _ = conn.Close() }()
		for _, c := range [][2]string{{"", " "}, {"X-Forwarded-For: 192.0.2.1\r\n", "X-Forwarded-For 192.0.2.1"}, {"", "X-Forwarded-For 192.0.2.1"}} {
			go func() { _, _ = io.WriteString(conn, strings.TrimSuffix(request, "\r\n")+c[0]+"\r\n") }()
			if got, _ := readAnswer(t, conn); got.body != c[1] {
				t.Errorf("with %q the station sees %q, want %q", c[0], got.body, c[1])
			}
		}
	})
}

// TestCallLog: with access_log each request has one entry, which holds nothing of its query, and no secret of its path.
func TestCallLog(t *testing.T) {
	var log strings.Builder
	h := &handler{log: slog.New(slog.NewTextHandler(&log, nil)), stopping: t.Context(), counts: &counts{}}
	h.station = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Request-Id", "tour-1")
		if strings.HasPrefix(r.URL.Path, "/reset/") {
			r.Pattern = "/reset/…" // as the station says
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
	ask := func(method, target string) string {
		defer func() { _ = recover() }() // of an answer that breaks off
		log.Reset()
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(method, target, http.NoBody))
		return log.String()
	}
	if ask("POST", "/objects/a"); log.Len() > 0 {
		t.Errorf("without access_log there is %q", log.String())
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
		ask("POST", target)
		want = `^time=\S+ level=INFO msg=request request_id=tour-1 method=POST ` + want + "\n$"
		if got := log.String(); !regexp.MustCompile(want).MatchString(got) || strings.Contains(got, "secret") {
			t.Errorf("%.100s is logged as %q, want %q", target, got, want)
		}
	}
}
