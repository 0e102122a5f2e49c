package outgoing

import (
	"context"
	"errors"
	"net"
	"syscall"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// dialForEarlyResponses wraps the connections that dial returns in earlyResponseConn.
func dialForEarlyResponses(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return earlyResponseConn{conn}, nil
	}
}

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
