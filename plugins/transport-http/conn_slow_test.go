//go:build slow || soak

package transporthttp

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/socket"
)

// TestSlowClients checks that a client reading at twice minRate stays connected even if the OS buffers megabytes of
// data, and that a client that stops reading is disconnected. The test depends on real socket buffers, so it runs in
// real time.
func TestSlowClients(t *testing.T) {
	t.Parallel()
	for name, rate := range map[string]int{"slow": 2 * minRate, "silent": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, client := connect(t)
			c := newConn(server, limitConns(nil, 1))
			system := c.bytes.(*socket.Conn)
			for taken := 1; taken > 0; time.Sleep(50 * time.Millisecond) { // lets the client's socket buffer fill up
				taken = 0
				for n := 1; n > 0; taken += n {
					var err error
					if n, err = system.WriteSome(make([]byte, piece)); err != nil {
						t.Fatal(err)
					}
				}
			}
			written := make(chan error, 1)
			go func() {
				_, err := c.Write(make([]byte, piece))
				for rate == 0 && err == nil { // the OS had buffer space after all
					_, err = c.Write(make([]byte, piece))
				}
				written <- err
			}()
			late := time.After(time.Minute)
			for second := time.NewTicker(time.Second); ; {
				select {
				case <-second.C:
					if _, err := io.ReadFull(client, make([]byte, rate)); err != nil {
						t.Fatal(err)
					}
				case err := <-written:
					if isTimeout(err) != (rate == 0) || err != nil && rate > 0 {
						t.Errorf("write to a client that reads %d bytes per second: unexpected result %v", rate, err)
					}
					return
				case <-late:
					t.Fatalf("write to a client that reads %d bytes per second is still blocked after a minute", rate)
				}
			}
		})
	}
}

// connect returns both ends of a real TCP connection.
func connect(t *testing.T) (server, client net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	if client, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if server, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return server, client
}
