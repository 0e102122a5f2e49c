package stationtest

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// Network proxies the connections between members, so that a test can cut one member off.
type Network struct{ lone atomic.Pointer[cut] }

// cut is a station that is cut off.
type cut struct {
	address string // of its cluster port
	pid     int
	mended  chan struct{} // closed when it is cut off no longer
}

// add gives the address of a wire to a cluster port.
func (w *Network) add(t *testing.T, port string) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { // until the tests end: stations connect as long as they run
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go w.carry(conn, port)
		}
	}()
	return l.Addr().String()
}

// carry connects a station that has called with the port of another one.
func (w *Network) carry(conn net.Conn, port string) {
	defer func() { _ = conn.Close() }() // it may be closed already
	to, err := net.Dial("tcp", port)
	if err != nil {
		return
	}
	back := make(chan struct{})
	go func() {
		defer close(back)
		_, _ = io.Copy(&wire{Writer: conn, wires: w, from: conn, port: port}, to) // the stations see that it has ended
		_ = conn.Close()
	}()
	_, _ = io.Copy(&wire{Writer: to, wires: w, from: conn, port: port}, conn)
	_ = to.Close()
	<-back
}

// wire is one direction of a connection.
type wire struct {
	io.Writer
	wires *Network
	from  net.Conn
	port  string

	known *cut // has is about it
	has   bool // it is at one end
}

// Write implements io.Writer. While one end is cut off it waits.
func (w *wire) Write(b []byte) (int, error) {
	if lone := w.wires.lone.Load(); lone != nil {
		if w.known != lone {
			w.known, w.has = lone, w.port == lone.address || opened(lone.pid, w.from)
		}
		if w.has {
			<-lone.mended
		}
	}
	return w.Writer.Write(b)
}

// opened reports whether a process has opened a connection, as Linux knows.
func opened(pid int, conn net.Conn) bool {
	at := func(a net.Addr) string { return fmt.Sprintf("0100007F:%04X", a.(*net.TCPAddr).Port) }
	table, _ := os.ReadFile("/proc/net/tcp") // long after many short connections
	_, row, _ := strings.Cut(string(table), at(conn.RemoteAddr())+" "+at(conn.LocalAddr())+" ")
	row, _, _ = strings.Cut(row, "\n")
	f := strings.Fields(row)
	if len(f) < 7 {
		return false // it is closed
	}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	return slices.ContainsFunc(files, func(name string) bool {
		is, _ := os.Readlink(name)
		return is == "socket:["+f[6]+"]"
	})
}

// CanPartition skips the test if the system cannot tell which process opened a connection, which Partition needs.
func CanPartition(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/proc/net/tcp"); err != nil {
		t.Skip("partitions need /proc/net/tcp to find the station that opened a connection")
	}
}

// Partition cuts a member off from the others until the returned function is called.
func (c *Cluster) Partition(m *Member) (mend func()) {
	lone := &cut{m.Address, m.Cmd.Process.Pid, make(chan struct{})}
	c.Network.lone.Store(lone)
	return sync.OnceFunc(func() {
		c.Network.lone.Store(nil)
		close(lone.mended)
	})
}
