// Package listen opens the listening sockets of a station's transports. The kernel owns the sockets and passes them to
// the transport processes, so a socket stays open when such a process dies.
package listen

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// maxPath is the longest Unix socket path that all systems accept.
const maxPath = 103

// Address is the address that a transport listens on: a TCP port or a Unix socket path.
type Address struct {
	Network string // "tcp" or "unix"
	Text    string // HOST:PORT, or the path
}

// String returns the address in the form that Parse accepts.
func (a Address) String() string {
	if a.Network == "unix" {
		return "unix:" + a.Text
	}
	return a.Text
}

// Local reports whether the address is reachable only from this machine.
func (a Address) Local() bool {
	host, _ := a.split()
	return a.Network == "unix" || host.IsLoopback()
}

// Overlaps reports whether one connection could match both addresses.
func (a Address) Overlaps(b Address) bool {
	if a.Network != "tcp" || b.Network != "tcp" {
		return a == b && a.Text != ""
	}
	x, port := a.split()
	y, other := b.split()
	if port != other || port == 0 {
		return false
	}
	all := netip.IPv6Unspecified() // includes IPv4
	return x == y || x == all || y == all || x.Is4() == y.Is4() && (x.IsUnspecified() || y.IsUnspecified())
}

// split returns the host and port of a TCP address that Parse has validated. An empty host means all addresses.
func (a Address) split() (host netip.Addr, port uint64) {
	name, number, _ := net.SplitHostPort(a.Text)
	port, _ = strconv.ParseUint(number, 10, 16)
	switch name {
	case "":
		return netip.IPv6Unspecified(), port
	case "localhost":
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), port
	}
	host, _ = netip.ParseAddr(name)
	return host.Unmap(), port
}

// Parse parses HOST:PORT or unix:PATH. A relative PATH is resolved against dir. HOST is an IP address of this machine,
// localhost, or empty for all addresses.
func Parse(text, dir string) (Address, error) {
	if path, ok := strings.CutPrefix(text, "unix:"); ok {
		return parsePath(path, dir)
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil || port == "" {
		return Address{}, fmt.Errorf("invalid address %q: use HOST:PORT (such as 127.0.0.1:8001) or unix:PATH", text)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return Address{}, fmt.Errorf("invalid address %q: the port must be a number from 0 to 65535 (0 picks a free port)", text)
	}
	if _, err := netip.ParseAddr(host); err != nil && host != "" && host != "localhost" {
		return Address{}, fmt.Errorf("invalid address %q: the host must be an IP address of this machine, such as 127.0.0.1", text)
	}
	return Address{Network: "tcp", Text: text}, nil
}

func parsePath(path, dir string) (Address, error) {
	if path == "" || strings.ContainsRune(path, 0) {
		return Address{}, errors.New(`"unix:" must be followed by a socket path, as in unix:./station.sock`)
	}
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	if strings.HasPrefix(path, "@") { // Linux would create an abstract socket, to which any user can connect
		path = "./" + path
	}
	if len(path) > maxPath {
		return Address{}, fmt.Errorf("the socket path %s is too long (%d bytes, limit %d); choose a shorter one",
			path, len(path), maxPath)
	}
	return Address{Network: "unix", Text: path}, nil
}

// Socket is a listening socket.
type Socket struct {
	File *os.File // the descriptor to pass to transport processes
	Addr net.Addr // includes the actual port

	made  fs.FileInfo // the Unix socket file; nil for TCP
	close func() error
}

// Open starts listening on an address. Only the current user can connect to a Unix socket. Open replaces a stale socket
// file that a killed station has left behind. Any other file at the path is kept and causes an error.
func Open(ctx context.Context, a Address) (*Socket, error) {
	if a.Network == "unix" {
		return openUnix(ctx, a)
	}
	var c net.ListenConfig
	c.SetMultipathTCP(false) // MPTCP does not support socket filters; see quiet
	l, err := c.Listen(ctx, a.protocol(), a.Text)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s (is another station running?): %w; "+
			"choose another address with --listen or the listen setting in station.hcl", a.Text, err)
	}
	defer l.Close() //nolint:errcheck // the duplicated descriptor stays open
	tcp, ok := l.(*net.TCPListener)
	if !ok {
		return nil, errors.New("the listener is not TCP")
	}
	if at, ok := l.Addr().(*net.TCPAddr); a.Local() && (!ok || !at.IP.IsLoopback()) {
		return nil, fmt.Errorf("cannot listen on %s: it resolves to %s, which is not a loopback address; use 127.0.0.1",
			a.Text, l.Addr())
	}
	return newSocket(tcp, nil)
}

// protocol returns the network name of a TCP address for package net. With plain "tcp", 0.0.0.0 would also listen on
// all IPv6 addresses, which an IPv4 firewall leaves open.
func (a Address) protocol() string {
	if at, err := netip.ParseAddrPort(a.Text); err == nil && at.Addr().Is4() {
		return "tcp4"
	}
	return "tcp"
}

// masked serializes the creation of Unix sockets, because the umask is process-wide.
var masked sync.Mutex

func openUnix(ctx context.Context, a Address) (*Socket, error) {
	if err := clear(ctx, a); err != nil {
		return nil, err
	}
	masked.Lock()
	old := syscall.Umask(0o177) // ensures that no other user can connect, even briefly
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: a.Text, Net: "unix"})
	syscall.Umask(old)
	masked.Unlock()
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s: %w", a, err)
	}
	defer l.Close() //nolint:errcheck // the duplicated descriptor stays open
	l.SetUnlinkOnClose(false)
	made, err := os.Lstat(a.Text)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s: %w", a, err)
	}
	return newSocket(l, made)
}

// clear removes a stale Unix socket at the address.
func clear(ctx context.Context, a Address) error {
	info, err := os.Lstat(a.Text)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("cannot listen on %s: %w", a, err)
	case info.Mode().Type() != fs.ModeSocket:
		return fmt.Errorf("cannot listen on %s: the path exists and is not a socket; move that file or choose another path", a)
	}
	d := net.Dialer{Timeout: time.Second}
	conn, err := d.DialContext(ctx, "unix", a.Text)
	if err == nil {
		_ = conn.Close() // the connection was only a probe
		return fmt.Errorf("cannot listen on %s: the socket is already in use (is another station running?)", a)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Errorf("cannot listen on %s: cannot check whether the socket is in use: %w", a, err)
	}
	if err := os.Remove(a.Text); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot listen on %s: %w", a, err)
	}
	return nil
}

// newSocket returns a Socket with a duplicate of the listener's descriptor.
func newSocket(l interface {
	net.Listener
	File() (*os.File, error)
}, made fs.FileInfo) (*Socket, error) {
	f, err := l.File()
	if err != nil {
		return nil, fmt.Errorf("listener: %w", err)
	}
	s := &Socket{File: f, Addr: l.Addr(), made: made}
	s.close = sync.OnceValue(s.shutdown)
	return s, nil
}

// Close releases the kernel's reference to the socket. A transport that holds the socket keeps serving its connected
// clients, but no new client can connect. Subsequent calls to Close have no effect.
func (s *Socket) Close() error { return s.close() }

func (s *Socket) shutdown() error {
	if s.made == nil {
		_ = quiet(s.File) // newer Linux versions require CAP_NET_ADMIN; without the filter, a client might lose a request
		return s.File.Close()
	}
	err := s.File.Close()
	now, gone := os.Lstat(s.Addr.String())
	if gone != nil || !os.SameFile(now, s.made) { // the file was removed or replaced
		return err
	}
	return errors.Join(err, os.Remove(s.Addr.String()))
}

// IsLoopback reports whether host is localhost or a loopback address. It excludes IPv4-mapped addresses such as ::ffff:127.0.0.1. Browsers
// omit the Fetch Metadata headers for those addresses, so a cross-site GET would look like a request from the operator.
func IsLoopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || err == nil && a.IsLoopback() && !a.Is4In6() && a.Zone() == ""
}
