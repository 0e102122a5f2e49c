// Package transportrpc lets a transport process send requests to the kernel's http.Handler.
//
// A request and its response each cross the link between the two processes in one frame, provided that their bodies are
// small. A large body or a streaming response uses a stream: a separate connection to the kernel's Unix socket, with
// HTTP/1.1 chunked encoding. A slow client therefore delays only its own stream. If a large response body is in a local file, the kernel
// sends the path instead (file.go).
//
// Handler is the transport's side, and Serve is the kernel's. Plugin connects both sides to go-plugin, and Client starts and
// stops the transport.
//
// In a cluster, a kernel forwards requests to another station in the same way, over TLS connections. Peer is the
// forwarding side.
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
	// inFrame is the maximum size in bytes of a body sent over the link.
	inFrame = 64 << 10
	// streamTimeout is how long one side of a stream waits for the other.
	streamTimeout = 10 * time.Second
	// keepTime is how long an unclaimed stream is kept. The stream's handler may already have returned.
	keepTime = time.Minute
	// acceptPause is the delay before the kernel accepts streams again after an accept error.
	acceptPause = 10 * time.Millisecond
)

// If a request has a body, the kernel sends one of these bytes at the start of the request's stream: wanted if the handler
// reads the body, or unwanted if the handler responds without reading it. The transport does not read the body until that
// byte arrives, because the client might be waiting for 100 Continue.
var wanted, unwanted = []byte{'+'}, []byte{'-'}

// writeStream returns a chunked writer for a stream. The writer's Close method writes the final chunk and leaves conn open.
// A stream that ends without the final chunk is treated as aborted.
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

// Flush sends any buffered data.
func (c *chunks) Flush() error { return c.buffer.Flush() }

// Close implements io.Closer.
func (c *chunks) Close() error {
	if err := c.chunked.Close(); err != nil {
		return err
	}
	return c.buffer.Flush()
}

// Streams holds stream connections until their handlers claim them.
type Streams struct {
	mu      sync.Mutex
	pending map[uint64]chan net.Conn // keyed by stream ID; each channel has capacity 1
}

// NewStreams returns an empty Streams, for use with one link or with the links of all peers.
func NewStreams() *Streams { return &Streams{pending: map[uint64]chan net.Conn{}} }

// accept accepts connections until ln is closed.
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

// Accept takes over a connection that a Handler or Peer has dialed. Accept blocks until the stream ID has been read.
func (s *Streams) Accept(conn net.Conn) {
	var number [8]byte
	_ = conn.SetReadDeadline(time.Now().Add(streamTimeout)) // if this fails, so does the read
	if _, err := io.ReadFull(conn, number[:]); err != nil {
		_ = conn.Close()
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	n := binary.BigEndian.Uint64(number[:])
	select {
	case s.rendezvous(n) <- conn:
		time.AfterFunc(keepTime, func() { s.forget(n) })
	default: // duplicate stream ID
		_ = conn.Close()
	}
}

// rendezvous returns the channel that delivers stream n's connection to the handler.
func (s *Streams) rendezvous(n uint64) chan net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.pending[n]
	if c == nil {
		c = make(chan net.Conn, 1)
		s.pending[n] = c
	}
	return c
}

// forget removes stream n and closes its connection if no handler has claimed it.
func (s *Streams) forget(n uint64) {
	s.mu.Lock()
	c := s.pending[n]
	delete(s.pending, n)
	s.mu.Unlock()
	select {
	case conn := <-c:
		_ = conn.Close()
	default:
	}
}
