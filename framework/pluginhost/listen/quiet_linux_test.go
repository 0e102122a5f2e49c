package listen_test

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/dbbasic/station/framework/pluginhost/listen"
)

// TestCloseResetsNoClient checks that every client that manages to connect while the socket is being closed gets a response.
func TestCloseResetsNoClient(t *testing.T) {
	skipWithoutFilters(t)
	for range 10 {
		s, err := listen.Open(t.Context(), parse(t, "127.0.0.1:0"))
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.FileListener(s.File)
		if err != nil {
			t.Fatal(err)
		}
		var connected, reset atomic.Int64
		var clients sync.WaitGroup
		for range 8 {
			clients.Go(func() {
				for {
					d := net.Dialer{Timeout: 100 * time.Millisecond}
					c, err := d.DialContext(t.Context(), "tcp", s.Addr.String())
					if err != nil {
						return
					}
					if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
						reset.Add(1)
					}
					connected.Add(1)
					_ = c.Close() // everything was read
				}
			})
		}
		var closed time.Time
		// A stopping transport keeps accepting for 100 ms. A busy machine may pause the test for that long, so also count the attempts.
		for attempts := 0; attempts < 10 || time.Since(closed) < 100*time.Millisecond; {
			if !closed.IsZero() {
				attempts++
			}
			_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(20 * time.Millisecond)) // Accept reports any error
			c, err := l.Accept()
			if errors.Is(err, os.ErrDeadlineExceeded) {
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Write([]byte{1}); err != nil {
				t.Fatal(err)
			}
			_ = c.Close()
			if closed.IsZero() && connected.Load() > 100 {
				closed = time.Now()
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		clients.Wait()
		if n := reset.Load(); n > 0 {
			t.Fatalf("%d of %d clients connected but got no response", n, connected.Load())
		}
	}
}

// skipWithoutFilters skips the test if this process may not attach a filter to a TCP socket.
func skipWithoutFilters(t *testing.T) {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	err = errors.Join(unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll), unix.Close(fd))
	if errors.Is(err, unix.EPERM) {
		t.Skip("on this version of Linux, a filter on a TCP socket requires CAP_NET_ADMIN")
	}
	if err != nil {
		t.Fatal(err)
	}
}
