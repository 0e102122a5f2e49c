package outgoing

import (
	"errors"
	"net"
	"syscall"
)

// earlyResponseConn is a connection that ignores write errors once the server has closed it. A server may reject a request, for example
// with 413, and close the connection without reading the body. If the write failed, http.Transport would report the write error and drop
// the response. With the write discarded, the next read determines the outcome: it returns the response if there is one and fails
// otherwise.
type earlyResponseConn struct{ net.Conn }

func (c earlyResponseConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) {
		return len(p), nil
	}
	return n, err
}
