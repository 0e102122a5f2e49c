// Package socket performs network I/O with less CPU overhead than package net. It is meant for connections that carry
// many small messages.
//
// Package net notifies the Go scheduler of every system call in case the call blocks. The notification wakes a runtime
// thread, which checks every 20 µs whether the call is still running and, if so, hands the caller's scheduler slot (P) to
// another thread. But the sockets are non-blocking, and only the poller ever waits. In a process that sleeps and wakes
// thousands of times per second, this bookkeeping costs more than the calls themselves.
//
// The connections between the kernel and its plugins use this package, as does the bundled HTTP transport. The package
// is optional for other transports.
package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// Conn wraps a net.Conn with a cheaper Read and Write. Deadlines, addresses, errors and closing behave as on the
// wrapped connection. Use the embedded field to reach methods that are not part of net.Conn.
type Conn struct {
	net.Conn
	raw syscall.RawConn // nil if I/O falls back to the wrapped connection
	in  half
	out half
}

var _ net.Conn = (*Conn)(nil)

// maxDirect is the size of the largest write that bypasses the scheduler. Copying more data may take a long time, during
// which garbage collection cannot start.
const maxDirect = 64 << 10

// New wraps c. Unless c is a *net.TCPConn or a stream-oriented *net.UnixConn, the returned Conn falls back to c's own Read
// and Write methods.
func New(c net.Conn) *Conn {
	s := &Conn{Conn: c}
	switch socket := c.(type) {
	case *net.TCPConn:
		s.raw, _ = socket.SyscallConn() // on error, raw stays nil and I/O falls back to c
	case *net.UnixConn:
		if socket.LocalAddr().Network() == "unix" {
			s.raw, _ = socket.SyscallConn()
		}
	}
	s.in.try, s.out.try = s.in.read, s.out.write
	return s
}

// half is one direction of a connection.
type half struct {
	mu   sync.Mutex
	try  func(fd uintptr) bool // h.read or h.write, bound once for all calls
	b    []byte
	n    int
	some bool // a partial write is enough
	err  error
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	if c.raw == nil {
		return c.Conn.Read(b)
	}
	n, err := c.in.run(c.raw.Read, b, false)
	if n == 0 && err == nil && len(b) > 0 {
		return 0, io.EOF
	}
	return n, c.wrap("read", err)
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	if c.raw == nil || len(b) > maxDirect {
		return c.Conn.Write(b)
	}
	n, err := c.out.run(c.raw.Write, b, false)
	return n, c.wrap("write", err)
}

// WriteSome writes as much of b as possible without blocking, which may be nothing. If the Conn falls back to the
// wrapped connection (see New), WriteSome writes all of b and may block.
func (c *Conn) WriteSome(b []byte) (int, error) {
	if c.raw == nil {
		return c.Conn.Write(b)
	}
	n, err := c.out.run(c.raw.Write, b, true)
	return n, c.wrap("write", err)
}

// run makes the poller call h.try until h.try reports completion.
func (h *half) run(poll func(func(uintptr) bool) error, b []byte, some bool) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.b, h.n, h.some, h.err = b, 0, some, nil
	err := poll(h.try)
	h.b = nil
	if err == nil {
		err = h.err
	}
	return h.n, err
}

func (h *half) read(fd uintptr) bool {
	n, err := read(fd, h.b)
	if errors.Is(err, syscall.EAGAIN) {
		return false
	}
	h.n, h.err = n, os.NewSyscallError("read", err)
	return true
}

func (h *half) write(fd uintptr) bool {
	for h.n < len(h.b) {
		n, err := write(fd, h.b[h.n:])
		if errors.Is(err, syscall.EAGAIN) {
			return h.some
		}
		if err != nil {
			h.err = os.NewSyscallError("write", err)
			return true
		}
		h.n += n
		if h.some {
			return true
		}
	}
	return true
}

// wrap converts an error from the poller or the system call to the form that package net returns.
func (c *Conn) wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	wrapped := net.OpError{Op: op, Net: "socket", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		wrapped.Err = e.Err
	}
	if wrapped.Source != nil { // the local address may be unknown if the connection was reset immediately
		wrapped.Net = wrapped.Source.Network()
	}
	return &wrapped
}
