package testenv

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
)

// FreePort picks from portCount ports starting at firstPort. These are below the ephemeral range, so the system does not assign them to
// clients or to listeners that bind to port 0.
const firstPort, portCount = 10_000, 22_000

var (
	portOffset = rand.Int64N(portCount) // keeps the test binaries that run at the same time apart
	portsTried atomic.Int64
)

// FreePort returns an unused loopback port for a server that starts later or must keep its port across restarts. Each call returns a
// different port.
func FreePort() (port int, err error) {
	for range 100 {
		port = firstPort + int((portOffset+portsTried.Add(1))%portCount)
		var l net.Listener
		if l, err = new(net.ListenConfig).Listen(context.Background(), "tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			return port, l.Close()
		}
	}
	return 0, fmt.Errorf("cannot find a free port: %w", err)
}
