package testenv

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// FreePort picks from portCount ports starting at firstPort. These are below the ephemeral range, so the system does not assign them to
// clients or to listeners that bind to port 0.
const firstPort, portCount = 10_000, 11_000

// claims holds a UDP socket for each port that FreePort has returned, which keeps other test binaries from choosing that port until this
// one exits. The socket's number is higher by portCount, because a server may need its own port for HTTP/3.
var claims sync.Map

// FreePort returns an unused loopback TCP port for a server that starts later or must keep its port across restarts. Each call returns a
// different port, also among the test binaries that run at the same time.
func FreePort() (port int, err error) {
	for range 100 {
		port = firstPort + rand.IntN(portCount)
		if err = claimPort(port); err == nil {
			return port, nil
		}
	}
	return 0, fmt.Errorf("cannot find a free port: %w", err)
}

// claimPort returns an error if a port is in use, or if any process has claimed it.
func claimPort(port int) error {
	var config net.ListenConfig
	claim, err := config.ListenPacket(context.Background(), "udp", fmt.Sprint("127.0.0.1:", port+portCount))
	if err != nil {
		return err
	}
	l, err := config.Listen(context.Background(), "tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		return errors.Join(err, claim.Close())
	}
	claims.Store(port, claim)
	return l.Close()
}
