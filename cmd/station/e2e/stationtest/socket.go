package stationtest

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"
)

// Socket is a WebSocket client whose methods fail the test on an error.
type Socket struct {
	*websocket.Conn
	t *testing.T
}

// Connect opens a WebSocket, with headers given as pairs of name and value.
func Connect(t *testing.T, url string, headers ...string) Socket {
	t.Helper()
	options := &websocket.DialOptions{HTTPClient: LoopbackClient(), HTTPHeader: http.Header{}}
	for i := 0; i < len(headers); i += 2 {
		options.HTTPHeader.Set(headers[i], headers[i+1])
	}
	conn, _, err := websocket.Dial(t.Context(), url, options) //nolint:bodyclose // the socket owns the body
	if err != nil {
		t.Fatal(err)
	}
	conn.SetReadLimit(-1)
	t.Cleanup(func() { _ = conn.CloseNow() }) // may be closed already
	return Socket{conn, t}
}

// Send sends a text frame.
func (s Socket) Send(text string) Socket {
	s.t.Helper()
	if err := s.Write(s.t.Context(), websocket.MessageText, []byte(text)); err != nil {
		s.t.Fatal(err)
	}
	return s
}

// Want checks that each of the next frames contains the corresponding string. The end of the connection reads as "closed CODE".
func (s Socket) Want(frames ...string) Socket {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), Patience)
	defer cancel()
	for _, want := range frames {
		_, got, err := s.Read(ctx)
		if err != nil {
			got = fmt.Appendf(nil, "closed %d", websocket.CloseStatus(err))
		}
		if !strings.Contains(string(got), want) {
			s.t.Fatalf("got the frame %.300q (%v), want %.300q", got, err, want)
		}
	}
	return s
}
