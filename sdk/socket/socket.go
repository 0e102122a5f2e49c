// Package socket reads and writes connections at less cost than package net, for those
// that carry many small messages. It will never do anything else with them.
//
// Package net tells Go's scheduler of each system call, in case it waits. For that a
// thread of the runtime wakes, looks every 20 µs whether the call still lasts, and gives
// the processor of one that does to another thread. Reads and writes of sockets do not
// wait, since theirs are non-blocking: the poller does. Where a process sleeps and wakes
// thousands of times a second, all this costs more than the calls.
//
// The connections between a kernel and its plugins use it, and the bundled HTTP transport
// does. A transport of yours can; all works without it.
package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// Conn is a connection whose Read and Write are cheaper. Deadlines, addresses, errors and
// the end are the connection's own; what it has beside net.Conn is reached through that.
type Conn struct {
	net.Conn
	raw syscall.RawConn // nil where the connection reads and writes itself
	in  half
	out half
}

var _ net.Conn = (*Conn)(nil)

// maxDirect is how many bytes a write may have that is not announced. Copying more may take
// long, and Go's collector cannot begin meanwhile.
const maxDirect = 64 << 10

// New gives a Conn over a connection. One that is not package net's own, of TCP or a unix
// stream, reads and writes itself.
func New(c net.Conn) *Conn {
	s := &Conn{Conn: c}
	switch socket := c.(type) {
	case *net.TCPConn:
		s.raw, _ = socket.SyscallConn() // one that has none reads and writes itself, too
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
	try  func(fd uintptr) bool // read or write, as one value for all calls
	b    []byte
	n    int
	some bool // what is written at once is enough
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

// WriteSome writes as much as the connection takes without waiting, which may be
// nothing. A connection that writes itself takes all, and may wait.
func (c *Conn) WriteSome(b []byte) (int, error) {
	if c.raw == nil {
		return c.Conn.Write(b)
	}
	n, err := c.out.run(c.raw.Write, b, true)
	return n, c.wrap("write", err)
}

// run has the poller call try until that is done.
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
		if h.n += n; h.some {
			return true
		}
	}
	return true
}

// wrap gives an error as package net has it, whoever found it.
func (c *Conn) wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	wrapped := net.OpError{Op: op, Net: "socket", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		wrapped.Err = e.Err
	}
	if wrapped.Source != nil { // the system may not know it of a connection that was reset at once
		wrapped.Net = wrapped.Source.Network()
	}
	return &wrapped
}
