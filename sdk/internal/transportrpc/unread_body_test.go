package transportrpc

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

// TestUnreadBody checks that a client is not sent 100 Continue if the handler never reads the body.
func TestUnreadBody(t *testing.T) {
	srv := connectedServer(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusForbidden) })
	conn, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // the response has been read
	if _, err := conn.Write([]byte("POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 10\r\n\r\n")); err != nil {
		t.Fatal(err)
	}
	if got := string(read(t, conn, make([]byte, 64))); !strings.HasPrefix(got, "HTTP/1.1 403") {
		t.Errorf("got response %q, want 403", got)
	}
}

// TestEarlyResponse checks that a response arrives while the client is still sending a body that the handler ignores.
func TestEarlyResponse(t *testing.T) {
	for _, wanted := range []int{0, 1000} {
		conn := dialRejecting(t, wanted)
		const request = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s"
		if _, err := fmt.Fprintf(conn, request, 100<<20, make([]byte, 1000)); err != nil {
			t.Fatal(err)
		}
		if got := string(read(t, conn, make([]byte, 64))); !strings.HasPrefix(got, "HTTP/1.1 413") {
			t.Errorf("got response %q, want 413", got)
		}
	}
}

// TestLateReader checks that a client that sends its whole body before reading still gets an early response.
func TestLateReader(t *testing.T) {
	const size = 20 << 20 // larger than the socket buffers
	for _, wanted := range []int{0, 1000} {
		for _, header := range []string{
			"Content-Length: %d\r\n\r\n",
			"Transfer-Encoding: chunked\r\n\r\n%x\r\n",
			"Expect: 100-continue\r\nContent-Length: %d\r\n\r\n",
		} {
			conn := dialRejecting(t, wanted)
			if _, err := fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: a\r\n"+header, size); err != nil {
				t.Fatal(err)
			}
			expects := strings.HasPrefix(header, "Expect")
			if expects && wanted == 0 {
				continue // this client receives the response before sending the body; see TestUnreadBody
			}
			if expects {
				read(t, conn, make([]byte, len("HTTP/1.1 100 Continue\r\n\r\n")))
			}
			if n, err := conn.Write(make([]byte, size)); err != nil {
				t.Errorf("%q, handler reads %d bytes: write failed after %d bytes: %v", header, wanted, n, err)
				continue
			}
			if got := string(read(t, conn, make([]byte, 64))); !strings.HasPrefix(got, "HTTP/1.1 413") {
				t.Errorf("%q, handler reads %d bytes: got response %q, want 413", header, wanted, got)
			}
		}
	}
}

// dialRejecting returns a connection to a station that reads the given number of bytes from each body and then rejects the request.
func dialRejecting(t *testing.T, wanted int) net.Conn {
	t.Helper()
	srv := connectedServer(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.ReadFull(r.Body, make([]byte, wanted)) // only the response matters
		http.Error(w, "no", http.StatusRequestEntityTooLarge)
	})
	conn, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
