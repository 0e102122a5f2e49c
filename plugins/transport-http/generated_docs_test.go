package transporthttp

import (
	"testing"

	"github.com/dbbasic/station/framework/api/docsite/docstest"
	"github.com/dbbasic/station/sdk/transport"
)

// TestGeneratedDocs checks the documented connection limits.
func TestGeneratedDocs(t *testing.T) {
	const closed = "The connection is closed"
	writeTime := docstest.Duration(graceTime) + ", plus 1 s per " + docstest.Size(minRate)
	docstest.Limits(t, "connections", []docstest.Limit{
		{"Request line and headers", docstest.Size(headerBytes), "Status 431"},
		{"Time to send the headers of an HTTP/1.1 request", docstest.Duration(headerTime), closed},
		{"Time for the client to receive each part of a response", writeTime, closed},
		{"Idle time between requests", docstest.Duration(idleTime), closed},
		{
			"Open connections", docstest.Count(maxConns) + " (`max_connections`)",
			"A new connection replaces one that has been stalled for " + docstest.Duration(stallTime) + ", or else waits",
		},
		{"Open connections from one address", docstest.Count(clientConns) + " (`max_connections_per_client`)", closed},
		{"Memory for one address's connections and requests", docstest.Size(clientMemory), "`busy` (429), or the connection is closed"},
		{
			"Memory for all connections, beyond " + docstest.Size(ordinaryCost) + " each", docstest.Size(sharedMemory),
			"`unavailable` (503), or the connection is closed",
		},
		{"WebSocket message from a client", docstest.Size(transport.MaxMessage), "Close code 1009"},
		{"Messages per second from one WebSocket", docstest.Count(messageRate), "Further messages wait"},
		{"Client's part of a TLS handshake", docstest.Size(handshakeBytes), closed},
		{"Concurrent requests on an HTTP/2 connection", docstest.Count(maxStreams), "The client waits or opens another connection"},
		{"Time that a TLS handshake waits for a new certificate", docstest.Duration(orderWait), "The handshake fails; the order continues"},
		{"Time to finish calls during shutdown", docstest.Duration(transport.DrainTime), closed},
	})
}
