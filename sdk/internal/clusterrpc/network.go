package clusterrpc

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/dbbasic/station/sdk/cluster"
)

// dialTimeout is the kernel's timeout for connecting to another station.
const dialTimeout = 5 * time.Second

// network implements cluster.Network in the plugin process.
type network struct {
	net.Listener
	dialer net.Dialer
	kernel string // the path of the kernel's socket, used by Dial
}

func newNetwork(dial, accept string) (*network, error) {
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: accept})
	if err != nil {
		return nil, err
	}
	return &network{Listener: ln, kernel: dial}, nil
}

// Dial implements cluster.Network.
func (n *network) Dial(ctx context.Context, to string) (net.Conn, error) {
	c, err := n.dialer.DialContext(ctx, "unix", n.kernel)
	if err != nil {
		return nil, err
	}
	ended := context.AfterFunc(ctx, func() { _ = c.Close() }) // interrupts the I/O below
	_, err = fmt.Fprintln(c, to)
	if err == nil {
		_, err = io.ReadFull(c, make([]byte, 1))
	}
	if !ended() {
		err = ctx.Err()
	}
	if err != nil {
		_ = c.Close() // the connection may already be closed
		return nil, fmt.Errorf("dialing station %s through the kernel: %w", to, err)
	}
	return c, nil
}

// serveDials connects the plugin to the stations that the plugin dials, until ln is closed.
func serveDials(ln net.Listener, stations cluster.Network) {
	for {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		go serveDial(c, stations)
	}
}

func serveDial(c net.Conn, stations cluster.Network) {
	defer c.Close()                                  //nolint:errcheck // join may have closed the connection
	line, err := bufio.NewReader(c).ReadString('\n') // the plugin sends nothing more until it gets the reply
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	station, err := stations.Dial(ctx, line[:len(line)-1])
	if err != nil {
		return
	}
	defer station.Close() //nolint:errcheck // join may have closed the connection
	if _, err := c.Write([]byte{0}); err == nil {
		join(c, station)
	}
}

// handOver forwards connections from other stations to the plugin's socket, until the listener is closed or the plugin
// has exited.
func handOver(from net.Listener, socket string) {
	for {
		station, err := from.Accept()
		if err != nil {
			return
		}
		c, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: socket})
		if err != nil {
			_ = station.Close() // the other station will retry
			return
		}
		go join(c, station)
	}
}

// join copies data between a and b in both directions, and closes both connections when either one is closed.
func join(a, b net.Conn) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		forward(a, b)
	}()
	forward(b, a)
	<-done
}

func forward(to, from net.Conn) {
	_, _ = io.Copy(to, from) // whatever the error, both ends see a closed connection
	_ = to.Close()
	_ = from.Close()
}
