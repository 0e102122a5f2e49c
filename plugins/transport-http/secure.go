package transporthttp

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"time"

	"golang.org/x/net/http2"
)

// Limits on the bytes that a client may send without producing any plaintext. crypto/tls would buffer 256 KiB.
const (
	handshakeBytes = 16 << 10
	recordBytes    = 32 << 10
)

// secureListener accepts TLS connections.
type secureListener struct {
	*limited
	config *tls.Config
}

// Accept implements net.Listener.
func (l secureListener) Accept() (net.Conn, error) {
	accepted, err := l.limited.Accept()
	if err != nil {
		return nil, err
	}
	raw := &ciphertext{conn: unwrap(accepted)}
	encrypted := tls.Server(raw, l.config)
	return &secureConn{Conn: encrypted, tls: encrypted, raw: raw, preface: http2.ClientPreface}, nil
}

// ciphertext is the connection below TLS.
type ciphertext struct {
	*conn
	allowed int // bytes that may still be read
}

// Read implements net.Conn.
func (c *ciphertext) Read(b []byte) (int, error) {
	if c.allowed <= 0 {
		return 0, errors.New("TLS message too large")
	}
	n, err := c.conn.Read(b)
	c.allowed -= n
	return n, err
}

// secureConn is a TLS connection whose plaintext is charged to the memory budget. net/http treats it as unencrypted, and so selects HTTP/2
// by the client's preface.
type secureConn struct {
	net.Conn
	tls     *tls.Conn
	raw     *ciphertext
	started bool        // the handshake has been attempted
	preface string      // the part of the HTTP/2 preface that has not arrived; empty once the protocol is known
	frames  *frameMeter // nil unless the connection uses HTTP/2
}

// Read implements net.Conn.
func (c *secureConn) Read(b []byte) (int, error) {
	if !c.started {
		c.started = true
		if err := c.handshake(); err != nil {
			c.raw.of.log.Debug("TLS handshake failed", "client", peerAddress(c), "error", err)
			return 0, errors.Join(err, c.Close())
		}
	}
	c.raw.allowed = recordBytes
	n, err := c.tls.Read(b)
	if !c.count(b[:n]) {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *secureConn) handshake() error {
	c.raw.allowed = handshakeBytes
	err := c.tls.Handshake() //nolint:noctx // the read deadline and Close end the handshake
	if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
		_, _ = io.WriteString(c.raw, "HTTP/1.0 400 Bad Request\r\n\r\nThis port requires HTTPS.\n") // fails only if the client is gone
	}
	if err != nil {
		return err
	}
	c.raw.tls = new(c.tls.ConnectionState())
	if c.raw.tls.NegotiatedProtocol == acmeProtocol {
		return errors.New("an ACME challenge carries no requests")
	}
	return c.SetReadDeadline(time.Now().Add(headerTime))
}

// count charges for received plaintext. It returns false if the connection must end.
func (c *secureConn) count(b []byte) bool {
	if c.preface != "" {
		n := min(len(b), len(c.preface))
		rest, matches := strings.CutPrefix(c.preface, string(b[:n]))
		c.preface = rest
		switch {
		case !matches:
			c.preface = ""
		case rest == "":
			c.raw.startHTTP2()
			c.frames, b = newFrameMeter(c.raw.setBuffered), b[n:]
		}
	}
	if c.frames == nil {
		return c.raw.countHeader(b)
	}
	return c.frames.received(b)
}

// Write implements net.Conn.
func (c *secureConn) Write(b []byte) (int, error) {
	n, err := c.tls.Write(b)
	if c.frames != nil {
		c.frames.sent(b[:n])
	}
	return n, err
}

// CloseWrite lets net/http half-close the connection.
func (c *secureConn) CloseWrite() error { return c.tls.CloseWrite() }
