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

	"github.com/dbbasic/station/framework/pluginhost/listen"
)

// TestNobodyIsReset has clients connect without a pause while a socket is closed: whoever has
// connected is answered.
func TestNobodyIsReset(t *testing.T) {
	for range 10 {
		s, err := listen.Open(t.Context(), parse(t, "127.0.0.1:0"))
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.FileListener(s.File)
		if err != nil {
			t.Fatal(err)
		}
		var answered, reset atomic.Int64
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
					answered.Add(1)
					_ = c.Close() // it was read to its end
				}
			})
		}
		var closed time.Time
		for closed.IsZero() || time.Since(closed) < 100*time.Millisecond { // as long as a transport takes clients then
			_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(20 * time.Millisecond)) // Accept says so too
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
			_ = c.Close() // the client sees its end
			if closed.IsZero() && answered.Load() > 100 {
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
			t.Fatalf("%d of %d clients had connected and got no answer", n, answered.Load())
		}
	}
}
