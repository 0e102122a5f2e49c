// Package transportrpc lets a transport's process ask the http.Handler of its kernel.
//
// A request and its answer cross the link between the two processes as one frame each, as
// long as their bodies are small. A larger body, and an answer that is larger or goes on,
// has a stream: a connection of its own to a unix socket of the kernel, in the chunked
// coding of HTTP/1.1. Whoever is slow on a stream delays nobody else.
//
// Begin with Handler, the transport's side; Serve is the kernel's. Plugin ties both to
// go-plugin, and Client starts and ends what the transport serves.
//
// In a cluster a kernel passes requests on to another station in the same way, over connections
// with TLS. Peer is its side.
package transportrpc

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http/httputil"
	"sync"
	"time"
)

const (
	// inFrame is the most bytes of a body that cross the link.
	inFrame = 64 << 10
	// meetTime is how long one side of a stream waits for the other.
	meetTime = 10 * time.Second
	// keepTime is how long a stream waits for a handler that may be gone already.
	keepTime = time.Minute
	// acceptPause is how long the kernel takes no streams after it could not take one.
	acceptPause = 10 * time.Millisecond
)

// The first byte that the kernel writes to the stream of a request with a body: whether somebody
// reads that, or an answer follows without it. Before that nothing is read of the client, who may
// wait to hear whether the body is wanted.
var wanted, unwanted = []byte{'+'}, []byte{'-'}

// writeStream gives what writes the chunks of a stream. Close writes the mark of its end,
// without which it was broken off; the connection stays open.
func writeStream(conn net.Conn) *chunks {
	b := bufio.NewWriterSize(conn, 4<<10)
	return &chunks{buffer: b, chunked: httputil.NewChunkedWriter(b)}
}

type chunks struct {
	buffer  *bufio.Writer
	chunked io.WriteCloser
}

// Write implements io.Writer.
func (c *chunks) Write(b []byte) (int, error) { return c.chunked.Write(b) }

// Flush sends what has been written.
func (c *chunks) Flush() error { return c.buffer.Flush() }

// Close implements io.Closer.
func (c *chunks) Close() error {
	if err := c.chunked.Close(); err != nil {
		return err
	}
	return c.buffer.Flush()
}

// Streams are the connections that wait for the handler that needs them.
type Streams struct {
	mu    sync.Mutex
	meets map[uint64]chan net.Conn // by the number of the stream; each holds one
}

// NewStreams gives Streams for one link, or for the links of all peers.
func NewStreams() *Streams { return &Streams{meets: map[uint64]chan net.Conn{}} }

// accept takes connections until ln is closed.
func (s *Streams) accept(ln net.Listener) {
	for {
		conn, err := ln.Accept()
		switch {
		case err == nil:
			go s.Accept(conn)
		case errors.Is(err, net.ErrClosed):
			return
		default: // such as too many open files
			time.Sleep(acceptPause)
		}
	}
}

// Accept takes over a connection that a Handler or Peer has dialed. It blocks until it has read the stream ID.
func (s *Streams) Accept(conn net.Conn) {
	var number [8]byte
	_ = conn.SetReadDeadline(time.Now().Add(meetTime)) // fails where reading does
	if _, err := io.ReadFull(conn, number[:]); err != nil {
		_ = conn.Close()
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	n := binary.BigEndian.Uint64(number[:])
	select {
	case s.meet(n) <- conn:
		time.AfterFunc(keepTime, func() { s.forget(n) })
	default: // there is one of that number
		_ = conn.Close()
	}
}

// meet gives the place where a stream's connection and its handler meet.
func (s *Streams) meet(n uint64) chan net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.meets[n]
	if c == nil {
		c = make(chan net.Conn, 1)
		s.meets[n] = c
	}
	return c
}

// forget closes a stream that nobody took.
func (s *Streams) forget(n uint64) {
	s.mu.Lock()
	c := s.meets[n]
	delete(s.meets, n)
	s.mu.Unlock()
	select {
	case conn := <-c:
		_ = conn.Close()
	default:
	}
}
