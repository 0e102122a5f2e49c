package pluginrpc

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/dbbasic/station/sdk/socket"
)

// NewLink creates a socket pair and returns the kernel's end and the end to pass to a plugin process. The link has no
// address that another process could connect to, and it closes when either process exits.
func NewLink() (kernel *net.UnixConn, plugin *os.File, err error) {
	syscall.ForkLock.RLock() // a concurrently started process must not inherit the descriptors
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(ends[0])
		syscall.CloseOnExec(ends[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	plugin = os.NewFile(uintptr(ends[1]), "link")
	if kernel, err = OpenLink(os.NewFile(uintptr(ends[0]), "link")); err != nil {
		return nil, nil, errors.Join(err, plugin.Close())
	}
	return kernel, plugin, nil
}

// OpenLink returns the Unix connection that f represents. OpenLink closes f.
func OpenLink(f *os.File) (*net.UnixConn, error) {
	defer f.Close() //nolint:errcheck // FileConn works on a copy of the descriptor
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	if u, ok := conn.(*net.UnixConn); ok {
		return u, nil
	}
	return nil, errors.Join(fmt.Errorf("got a %s socket, want a Unix socket", conn.LocalAddr().Network()), conn.Close())
}

// writeTime is the timeout for writing a frame to another machine. Local links have no timeout, because the kernel
// kills a plugin process that hangs.
const writeTime = 10 * time.Second

// link is one end of a connection. A failed write closes the link, so that the reading goroutine reports the error and
// fails all pending calls.
type link struct {
	conn  net.Conn
	some  func([]byte) (int, error) // non-blocking write; nil if conn does not support it, as with TLS
	close func()
}

func newLink(conn net.Conn) *link {
	l := &link{conn: conn, close: sync.OnceFunc(func() { _ = conn.Close() })} // the reader reports any failure
	if u, ok := conn.(*net.UnixConn); ok {
		s := socket.New(u)
		l.conn, l.some = s, s.WriteSome
	}
	return l
}

// try implements writer. If conn has no non-blocking write, try writes nothing. The outbox then writes from a
// goroutine, so that no caller blocks waiting for the peer.
func (l *link) try(b []byte) (int, error) {
	if l.some == nil {
		return 0, nil
	}
	return l.wrote(l.some(b))
}

// Write implements writer.
func (l *link) Write(b []byte) (int, error) {
	if l.some == nil {
		_ = l.conn.SetWriteDeadline(time.Now().Add(writeTime)) // if this fails, so does the write
	}
	return l.wrote(l.conn.Write(b))
}

func (l *link) wrote(n int, err error) (int, error) {
	if err != nil {
		l.close()
	}
	return n, err
}

// Read implements io.Reader.
func (l *link) Read(b []byte) (int, error) { return l.conn.Read(b) }

// ErrClosed reports that one side closed the link. A link that ends with any other error has failed.
var ErrClosed = errors.New("closed")

// linkError wraps the error that ended a link, so that a link failure can be distinguished from a single call's error.
func linkError(err error) error {
	switch {
	case errors.Is(err, io.EOF):
		err = fmt.Errorf("%w by peer", ErrClosed)
	case errors.Is(err, net.ErrClosed):
		err = fmt.Errorf("%w locally", ErrClosed)
	}
	return fmt.Errorf("link broken: %w", err)
}
