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

// NewLink gives the two ends of a new connection: the kernel's own, and the one that a
// plugin's process gets. It has no name that anybody else could use, and ends with either process.
func NewLink() (kernel *net.UnixConn, plugin *os.File, err error) {
	syscall.ForkLock.RLock() // a process that is started meanwhile must not inherit them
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

// OpenLink gives the connection that a file is, and closes the file.
func OpenLink(f *os.File) (*net.UnixConn, error) {
	defer f.Close() //nolint:errcheck // FileConn works on a copy of the descriptor
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	if u, ok := conn.(*net.UnixConn); ok {
		return u, nil
	}
	return nil, errors.Join(fmt.Errorf("it is a socket of %s, not of a link", conn.LocalAddr().Network()), conn.Close())
}

// writeTime is how long the other side may take for a frame, over a connection to another machine.
// A plugin's process that hangs is ended instead.
const writeTime = 10 * time.Second

// link is one side's end of a connection. A write that fails closes it, so that the
// goroutine that reads says why and ends all calls.
type link struct {
	conn  net.Conn
	some  func([]byte) (int, error) // writes what fits without waiting; nil where conn cannot, such as with TLS
	close func()
}

func newLink(conn net.Conn) *link {
	l := &link{conn: conn, close: sync.OnceFunc(func() { _ = conn.Close() })} // nothing is lost that is not said elsewhere
	if u, ok := conn.(*net.UnixConn); ok {
		s := socket.New(u)
		l.conn, l.some = s, s.WriteSome
	}
	return l
}

// try implements writer. Where conn writes whole frames only, the outbox has a goroutine do it,
// so that no caller waits for the other side.
func (l *link) try(b []byte) (int, error) {
	if l.some == nil {
		return 0, nil
	}
	return l.wrote(l.some(b))
}

// Write implements writer.
func (l *link) Write(b []byte) (int, error) {
	if l.some == nil {
		_ = l.conn.SetWriteDeadline(time.Now().Add(writeTime)) // fails where writing does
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

// ErrClosed is how a link ends that one of its sides has closed. Other ends are faults.
var ErrClosed = errors.New("closed")

// broke says why a link has ended, which is no call's end.
func broke(err error) error {
	switch {
	case errors.Is(err, io.EOF):
		err = fmt.Errorf("the other side %w it", ErrClosed)
	case errors.Is(err, net.ErrClosed):
		err = fmt.Errorf("it was %w", ErrClosed)
	}
	return fmt.Errorf("the link broke: %w", err)
}
