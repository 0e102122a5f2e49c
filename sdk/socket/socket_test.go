package socket_test

import (
	"errors"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/net/nettest"

	"github.com/dbbasic/station/sdk/socket"
)

// TestConn runs the net.Conn conformance tests over TCP, a Unix socket, and a connection that is not a socket.
func TestConn(t *testing.T) {
	for network, address := range map[string]string{"tcp": "127.0.0.1:0", "unix": filepath.Join(t.TempDir(), "s")} {
		t.Run(network, func(t *testing.T) {
			ln := listen(t, network, address)
			nettest.TestConn(t, func() (a, b net.Conn, stop func(), err error) {
				return pipe(ln)
			})
		})
	}
	t.Run("pipe", func(t *testing.T) {
		nettest.TestConn(t, func() (a, b net.Conn, stop func(), err error) {
			a, b = net.Pipe()
			return socket.New(a), socket.New(b), func() { _, _ = a.Close(), b.Close() }, nil
		})
	})
}

func listen(t *testing.T, network, address string) net.Listener {
	t.Helper()
	ln, err := net.Listen(network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

// pipe returns both ends of a new connection.
func pipe(ln net.Listener) (a, b net.Conn, stop func(), err error) {
	dialed, err := net.Dial(ln.Addr().Network(), ln.Addr().String())
	if err != nil {
		return nil, nil, nil, err
	}
	accepted, err := ln.Accept()
	if err != nil {
		return nil, nil, nil, errors.Join(err, dialed.Close())
	}
	a, b = socket.New(dialed), socket.New(accepted)
	return a, b, func() { _, _ = a.Close(), b.Close() }, nil
}

// TestWriteSome checks that WriteSome fills the socket buffer and then writes nothing, without ever blocking.
func TestWriteSome(t *testing.T) {
	writer, reader, stop, err := pipe(listen(t, "unix", filepath.Join(t.TempDir(), "s")))
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	sent, piece := 0, make([]byte, 64<<10)
	for {
		n, err := writer.(*socket.Conn).WriteSome(piece)
		if err != nil {
			t.Fatal(err)
		}
		sent += n
		if n == 0 {
			break
		}
	}
	if sent == 0 {
		t.Fatal("WriteSome wrote nothing")
	}
	if err := reader.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(reader, make([]byte, sent)); err != nil {
		t.Fatalf("reading %d bytes: %v", sent, err)
	}
	if n, err := writer.(*socket.Conn).WriteSome(piece); n == 0 || err != nil {
		t.Errorf("WriteSome after draining the buffer = %d, %v; want a successful write", n, err)
	}
}

// TestErrors checks that errors have the same form as in package net, because callers rely on that form to classify errors.
func TestErrors(t *testing.T) {
	a, b, stop, err := pipe(listen(t, "tcp", "127.0.0.1:0"))
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	plain := b.(*socket.Conn).Conn.(*net.TCPConn)
	if err := plain.SetLinger(0); err != nil { // makes Close reset the connection
		t.Fatal(err)
	}
	if err := plain.Close(); err != nil {
		t.Fatal(err)
	}
	_, read := a.Read(make([]byte, 1))
	_, write := a.Write([]byte("x"))
	_, closed := b.Read(make([]byte, 1))
	for op, err := range map[string]error{"read": read, "write": write} {
		if e, ok := errors.AsType[*net.OpError](err); !ok || e.Op != op || e.Net != "tcp" || e.Addr == nil {
			t.Errorf("%s on a reset connection: got %#v, want a *net.OpError", op, err)
		}
	}
	if !errors.Is(closed, net.ErrClosed) {
		t.Errorf("Read after Close: got %v, want net.ErrClosed", closed)
	}
}
