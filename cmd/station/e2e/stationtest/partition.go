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
	"time"
)

// Network proxies the connections between members, so that a test can cut one member off or slow all down.
type Network struct {
	Rate      atomic.Int64 // bytes per second for each connection and direction; 0 is unlimited
	partition atomic.Pointer[partition]
}

// partition describes the station that is partitioned from the others.
type partition struct {
	address string // the station's cluster listen address
	pid     int
	healed  chan struct{} // closed when the partition heals
}

// add starts a proxy for a cluster port and returns the proxy's address.
func (w *Network) add(t *testing.T, port string) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { // runs until the test binary exits, because stations keep reconnecting
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go w.forward(conn, port)
		}
	}()
	return l.Addr().String()
}

// forward forwards an accepted connection to another station's cluster port.
func (w *Network) forward(conn net.Conn, port string) {
	defer func() { _ = conn.Close() }() // the connection may be closed already
	to, err := net.Dial("tcp", port)
	if err != nil {
		return
	}
	back := make(chan struct{})
	go func() {
		defer close(back)
		_, _ = io.Copy(&proxyWriter{Writer: conn, network: w, from: conn, port: port}, to) // the stations notice a broken connection
		_ = conn.Close()
	}()
	_, _ = io.Copy(&proxyWriter{Writer: to, network: w, from: conn, port: port}, conn)
	_ = to.Close()
	<-back
}

// proxyWriter is one direction of a connection.
type proxyWriter struct {
	io.Writer
	network *Network
	from    net.Conn
	port    string

	checked  *partition // the partition for which affected was computed
	affected bool       // the partitioned station is at one end of this connection
}

// Write implements io.Writer. It blocks while either end is partitioned.
func (w *proxyWriter) Write(b []byte) (int, error) {
	if isolated := w.network.partition.Load(); isolated != nil {
		if w.checked != isolated {
			w.checked, w.affected = isolated, w.port == isolated.address || dialedBy(isolated.pid, w.from)
		}
		if w.affected {
			<-isolated.healed
		}
	}
	if rate := w.network.Rate.Load(); rate > 0 {
		time.Sleep(time.Duration(len(b)) * time.Second / time.Duration(rate))
	}
	return w.Writer.Write(b)
}

// dialedBy reports whether the process pid dialed conn, according to /proc.
func dialedBy(pid int, conn net.Conn) bool {
	at := func(a net.Addr) string { return fmt.Sprintf("0100007F:%04X", a.(*net.TCPAddr).Port) }
	table, _ := os.ReadFile("/proc/net/tcp") // can be large after many short connections
	_, row, _ := strings.Cut(string(table), at(conn.RemoteAddr())+" "+at(conn.LocalAddr())+" ")
	row, _, _ = strings.Cut(row, "\n")
	f := strings.Fields(row)
	if len(f) < 7 {
		return false // the connection is closed
	}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	return slices.ContainsFunc(files, func(name string) bool {
		is, _ := os.Readlink(name)
		return is == "socket:["+f[6]+"]"
	})
}

// CanPartition skips the test if the system cannot tell which process opened a connection. Partition needs that information.
func CanPartition(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/proc/net/tcp"); err != nil {
		t.Skip("partitions need /proc/net/tcp to find the station that opened a connection")
	}
}

// Partition cuts a member off from the others until the returned function is called.
func (c *Cluster) Partition(m *Member) (heal func()) {
	isolated := &partition{m.Address, m.Cmd.Process.Pid, make(chan struct{})}
	c.Network.partition.Store(isolated)
	return sync.OnceFunc(func() {
		c.Network.partition.Store(nil)
		close(isolated.healed)
	})
}
