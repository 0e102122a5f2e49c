package transportrpc

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

// A body is read once somebody wants it: a client that waits for that sends nothing else.
func TestBodyThatNobodyReads(t *testing.T) {
	srv := connectedServer(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusForbidden) })
	conn, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // it was read
	if _, err := conn.Write([]byte("POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 10\r\n\r\n")); err != nil {
		t.Fatal(err)
	}
	if got := string(read(t, conn, make([]byte, 64))); !strings.HasPrefix(got, "HTTP/1.1 403") {
		t.Errorf("the answer begins with %q", got)
	}
}

// An answer comes while the client is still sending what nobody reads to its end.
func TestEarlyAnswer(t *testing.T) {
	for _, wanted := range []int{0, 1000} {
		conn := refused(t, wanted)
		if _, err := fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", 100<<20, make([]byte, 1000)); err != nil {
			t.Fatal(err)
		}
		if got := string(read(t, conn, make([]byte, 64))); !strings.HasPrefix(got, "HTTP/1.1 413") {
			t.Errorf("the answer begins with %q", got)
		}
	}
}

// A client that sends all of its body before it reads gets the answer, too.
func TestLateReader(t *testing.T) {
	const size = 20 << 20 // more than the system takes for a connection
	for _, wanted := range []int{0, 1000} {
		for _, header := range []string{"Content-Length: %d\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n%x\r\n", "Expect: 100-continue\r\nContent-Length: %d\r\n\r\n"} {
			conn := refused(t, wanted)
			if _, err := fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: a\r\n"+header, size); err != nil {
				t.Fatal(err)
			}
			expects := strings.HasPrefix(header, "Expect")
			if expects && wanted == 0 {
				continue // it is told before it sends, see TestBodyThatNobodyReads
			}
			if expects {
				read(t, conn, make([]byte, len("HTTP/1.1 100 Continue\r\n\r\n")))
			}
			if n, err := conn.Write(make([]byte, size)); err != nil {
				t.Errorf("%q, of which %d bytes are wanted, breaks off after %d: %v", header, wanted, n, err)
				continue
			}
			if got := string(read(t, conn, make([]byte, 64))); !strings.HasPrefix(got, "HTTP/1.1 413") {
				t.Errorf("%q, of which %d bytes are wanted: the answer begins with %q", header, wanted, got)
			}
		}
	}
}

// refused gives a connection to a station that reads so many bytes of each body, and refuses it.
func refused(t *testing.T, wanted int) net.Conn {
	t.Helper()
	srv := connectedServer(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.ReadFull(r.Body, make([]byte, wanted)) // the answer counts
		http.Error(w, "no", http.StatusRequestEntityTooLarge)
	})
	conn, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
