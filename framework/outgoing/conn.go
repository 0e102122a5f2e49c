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

// earlyResponseConn discards writes after the server has closed the connection. A server may reject a request, for example with 413,
// without reading the body. If the write returned an error, http.Transport would report that error and drop the response. Instead, the read
// determines the outcome: it returns the response if there is one and fails otherwise.
type earlyResponseConn struct{ net.Conn }

func (c earlyResponseConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) {
		return len(p), nil
	}
	return n, err
}
