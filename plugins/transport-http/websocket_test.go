package transporthttp

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/dbbasic/station/sdk/transport"
)

// pipeListener accepts in-memory connections, which work with a fake clock.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (l pipeListener) Close() error { close(l); return nil }
func (pipeListener) Addr() net.Addr { return &net.UnixAddr{} }

// dialPipe opens a socket to a station that pings every 25 s and replies to every message. ended is closed when the stream ends.
func dialPipe(t *testing.T, options websocket.DialOptions, configure ...func(*handler)) (ws *websocket.Conn, ended chan struct{}) {
	t.Helper()
	ended, replies := make(chan struct{}), make(chan string, 1)
	station := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			replies <- "event: reply\ndata: 1\n\n"
			w.WriteHeader(http.StatusAccepted)
			return
		}
		defer close(ended)
		w.Header().Set("Content-Type", "text/event-stream")
		w.Header().Set(transport.ListenerHeader, "secret")
		w.WriteHeader(http.StatusOK)
		for text := "event: start\ndata: 0\n\n"; ; {
			for i := range text { // the stream can be split anywhere
				if _, err := io.WriteString(w, text[i:i+1]); err != nil {
					return
				}
			}
			select {
			case text = <-replies:
			case <-time.After(25 * time.Second):
				text = "event: ping\ndata: null\n\n"
			case <-r.Context().Done():
				return
			}
		}
	})
	ln, log := make(pipeListener, 1), slog.New(slog.DiscardHandler)
	conns := limitConns(ln, 1)
	conns.log = log
	h := &handler{log: log, station: station, stopping: t.Context(), counts: conns.counts}
	for _, f := range configure {
		f(h)
	}
	server := newServer(log, h)
	go server.Serve(conns) //nolint:errcheck // ends with Close
	near, far := net.Pipe()
	ln <- far
	dial := func(context.Context, string, string) (net.Conn, error) { return near, nil }
	options.HTTPClient = &http.Client{Transport: &http.Transport{DialContext: dial}}
	ws, _, err := websocket.Dial(t.Context(), "ws://localhost", &options) //nolint:bodyclose // the socket owns the body
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_, _ = ws.CloseNow(), server.Close() // the socket may be closed already
		time.Sleep(time.Minute)
		conns.memory.mu.Lock()
		defer conns.memory.mu.Unlock()
		if len(conns.memory.clients) > 0 {
			t.Errorf("memory is still charged: %v", conns.memory.clients)
		}
	})
	if _, start, err := ws.Read(t.Context()); string(start) != "0" {
		t.Fatalf("got the start frame %q, %v", start, err)
	}
	return ws, ended
}

func TestSocketRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws, _ := dialPipe(t, websocket.DialOptions{})
		began := time.Now()
		for range messageBurst + 3*messageRate {
			sendErr := ws.Write(t.Context(), websocket.MessageText, []byte("{}"))
			if _, reply, err := ws.Read(t.Context()); string(reply) != "1" {
				t.Fatalf("got %q, %v, %v", reply, sendErr, err)
			}
		}
		if took := time.Since(began).Round(time.Second); took != 3*time.Second {
			t.Errorf("the messages took %v, want 3s", took)
		}
	})
}

func TestSocketTimeouts(t *testing.T) {
	for client, stays := range map[string]bool{"is idle": true, "sends no pongs": false, "does not read": false} {
		synctest.Test(t, func(t *testing.T) {
			ws, ended := dialPipe(t, websocket.DialOptions{OnPingReceived: func(context.Context, []byte) bool { return stays }})
			if client != "does not read" {
				ws.CloseRead(t.Context())
			} else if err := ws.Write(t.Context(), websocket.MessageText, []byte("{}")); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			select {
			case <-ended:
			case <-time.After(10 * time.Minute):
			}
			if took := time.Since(began); stays && took < 10*time.Minute || !stays && took > time.Minute {
				t.Errorf("a client that %s stayed connected for %v", client, took)
			}
		})
	}
}

// TestSocketEmptyFragments covers https://github.com/websockets/ws/pull/2329.
func TestSocketEmptyFragments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws, _ := dialPipe(t, websocket.DialOptions{})
		began := time.Now()
		w, err := ws.Writer(t.Context(), websocket.MessageText)
		for i := 0; i < 300_000 && err == nil; i++ {
			_, err = w.Write(nil)
		}
		if took := time.Since(began); err != nil || took < time.Second {
			t.Errorf("the fragments took %v (%v), want them throttled", took, err)
		}
	})
}

// TestSocketAccessLog checks that a socket gets one entry, however many messages it carries.
func TestSocketAccessLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		ws, _ := dialPipe(t, websocket.DialOptions{}, func(h *handler) {
			h.log, h.accessLog = slog.New(slog.NewTextHandler(&log, nil)), true
		})
		sendErr := ws.Write(t.Context(), websocket.MessageText, []byte("{}"))
		_, _, readErr := ws.Read(t.Context())
		if err := errors.Join(sendErr, readErr, ws.Close(websocket.StatusNormalClosure, "")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "status=101 bytes=2 ") {
			t.Errorf("logged %q", got)
		}
	})
}

// TestSocketMemoryLimit checks that a message is refused if its buffer does not fit in the budget.
func TestSocketMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c *conn
		ws, _ := dialPipe(t, websocket.DialOptions{}, func(h *handler) {
			station := h.station
			h.station = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				c = connOf(r)
				station.ServeHTTP(w, r)
			})
		})
		synctest.Wait()
		held := 0
		for c.charge(bufferCost, refuseAt) == nil {
			held += bufferCost
		}
		defer c.refund(held)
		sendErr := ws.Write(t.Context(), websocket.MessageText, []byte("{}"))
		if _, _, err := ws.Read(t.Context()); websocket.CloseStatus(err) != websocket.StatusTryAgainLater {
			t.Errorf("got %v, %v; want the close code 1013", sendErr, err)
		}
	})
}
