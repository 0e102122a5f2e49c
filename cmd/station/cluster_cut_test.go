package main_test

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
	"syscall"
	"testing"
	"time"
)

// wires carry what stations send each other, so that one can be cut off as by a network that delivers
// nothing for a while.
type wires struct{ lone atomic.Pointer[cut] }

// cut is a station that is cut off.
type cut struct {
	address string // of its cluster port
	pid     int
	mended  chan struct{} // closed when it is cut off no longer
}

// add gives the address of a wire to a cluster port.
func (w *wires) add(t *testing.T, port string) string {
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
func (w *wires) carry(conn net.Conn, port string) {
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
	wires *wires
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

// canCutOff skips a test if nothing says which station has opened a connection.
func canCutOff(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/proc/net/tcp"); err != nil {
		t.Skip("nothing says which station has opened a connection")
	}
}

// cutOff cuts a station off until the function that it gives is called.
func (c *members) cutOff(m *member) (mend func()) {
	lone := &cut{m.address, m.cmd.Process.Pid, make(chan struct{})}
	c.wires.lone.Store(lone)
	return sync.OnceFunc(func() {
		c.wires.lone.Store(nil)
		close(lone.mended)
	})
}

// twoKeys writes two keys for each call, and none that another call writes.
const twoKeys = `function POST(request, call)
  state.set("a" .. request.call, 1)
  log.info("called", { call = request.call })
  state.set("b" .. request.call, 1)
  return { count = 1, station = call.station }
end`

// part cuts the leader off, while clients of both sides call the same objects.
func part(t *testing.T, c *members) {
	canCutOff(t)
	lone := c.leader(t)
	others := slices.DeleteFunc(slices.Clone(c.all), func(m *member) bool { return m == lone })
	same, apart := c.ledger(t, "same"), "apart"
	c.save(t, c.all[0], apart, twoKeys)
	c.awaitSource(t, apart, twoKeys, 1)
	for _, object := range []string{same, apart} {
		c.move(t, object, lone)
		c.post(0, object+"?call=first")
		c.awaitEqual(t, object)
	}
	mend := c.cutOff(lone)
	defer mend()
	began := time.Now()
	var all []*callers
	for _, object := range []string{same, apart} {
		all = append(all, c.call(2, object, lone), c.call(2, object, others...))
	}
	for _, k := range all {
		k.more(t, 20)
	}
	time.Sleep(*clusterCut - time.Since(began))
	for _, k := range all {
		k.stop(t)
	}
	mend()
	for _, object := range []string{same, apart} {
		c.awaitEqual(t, object)
	}
	for _, k := range all {
		k.awaitLogged(t)
	}
	has, err := c.read(lone, apart)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range slices.Concat(all[2].counted, all[3].counted) {
		if one, two := has.keys["a"+a.call], has.keys["b"+a.call]; !one || !two {
			t.Errorf("the two keys of the call %s are there: %t, %t", a.call, one, two)
		}
	}
	if out := c.station(t, &station{others[0].running, t}, "aside ls -o tsv"); !strings.Contains(out, "\t"+same+"\t"+lone.id+"\t") || strings.Contains(out, apart) {
		t.Errorf("station aside ls: %s", out)
	}
}

// padded is a ledger whose changes are so large that they soon fill a queue.
const padded = `function POST(request, call)
  state.set("pad", string.rep(tostring(math.random(1e9)), 5000)) -- another text each time: what stays the same is no change
  log.info("called", { call = request.call })
  return { count = state.incr("count"), station = call.station }
end`

// queueLimit is what may wait for a station, and memoryLimit how much more the home may take then: Go
// frees memory later.
const queueLimit, memoryLimit = 16 << 20, 3 * queueLimit

// standStill stops a station for a while beside one that runs an object.
func standStill(t *testing.T, c *members) {
	object, home, frozen := "flowing", c.all[0], c.all[2]
	c.save(t, home, object, padded)
	c.awaitSource(t, object, padded, 1)
	c.move(t, object, home)
	k := c.call(16, object, c.all[:2]...)
	k.more(t, 1000)
	before := memory(home.cmd.Process.Pid)
	_ = syscall.Kill(frozen.cmd.Process.Pid, syscall.SIGSTOP)
	most, peak, began := 0, before, time.Now()
	for time.Since(began) < 2*time.Second+*clusterCut || most < queueLimit/2 && time.Since(began) < patience { // a busy machine fills the queue later
		time.Sleep(20 * time.Millisecond)
		_, waiting := c.copying(t, home)
		most, peak = max(most, waiting), max(peak, memory(home.cmd.Process.Pid))
	}
	_ = syscall.Kill(frozen.cmd.Process.Pid, syscall.SIGCONT)
	k.stop(t)
	c.awaitEqual(t, object)
	within(t, "the longest call beside a station that stands still", k.longest, time.Second)
	t.Logf("at most %d KiB waited for the station; the home's kernel took %d MiB and then %d MiB at most", most>>10, before>>20, peak>>20)
	if most < queueLimit/2 || most > queueLimit {
		t.Errorf("%d bytes waited for the station", most)
	}
	if grown := peak - before; grown > memoryLimit {
		t.Errorf("the home took %d MiB more", grown>>20)
	}
}
