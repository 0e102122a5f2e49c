package transporthttp

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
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
func dialPipe(t *testing.T, options websocket.DialOptions) (ws *websocket.Conn, ended chan struct{}) {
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
	server := newServer(log, &handler{log: log, station: station, stopping: t.Context(), counts: conns.counts})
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
