package listen_test

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/pluginhost/listen"
)

func TestParse(t *testing.T) {
	for text, ok := range map[string]bool{
		"127.0.0.1:8001": true, "localhost:0": true, "[::1]:80": true, "127.1.2.3:1": true, "unix:./s": true, "unix:/tmp/s": true,
		"0.0.0.0:8001": true, ":8001": true, "[::]:1": true, "192.168.1.1:1": true, "[fe80::1%eth0]:1": true,
		"example.com:80": false, "127.0.0.1": false, "": false,
		"127.0.0.1:": false, "127.0.0.1:65536": false, "127.0.0.1:x": false, "unix:": false, "unix:a\x00b": false,
		"unix:" + strings.Repeat("a", 104): false, "/tmp/s": false,
	} {
		if a, err := listen.Parse(text, ""); (err == nil) != ok || ok && strings.ReplaceAll(text, "./", "") != a.String() {
			t.Errorf("Parse(%q) = %v, %v", text, a, err)
		}
	}
	if a, err := listen.Parse("unix:a/s", "/etc/station"); err != nil || a.Text != "/etc/station/a/s" {
		t.Errorf("Parse of a relative path = %v, %v; want /etc/station/a/s", a, err)
	}
}

func TestLocal(t *testing.T) {
	for text, want := range map[string]bool{
		"127.0.0.1:1": true, "127.1.2.3:1": true, "localhost:1": true, "[::1]:1": true, "[::ffff:127.0.0.1]:1": true, "unix:s": true,
		"0.0.0.0:1": false, ":1": false, "[::]:1": false, "192.168.1.1:1": false, "[fe80::1%lo]:1": false, "[::ffff:10.0.0.1]:1": false,
	} {
		if a := parse(t, text); a.Local() != want {
			t.Errorf("%s: Local() = %v", a, !want)
		}
	}
}

func TestOverlaps(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"127.0.0.1:1", "127.0.0.1:1", true}, {"127.0.0.1:1", "127.0.0.1:2", false}, {"127.0.0.1:1", "127.0.0.2:1", false},
		{"0.0.0.0:1", "127.0.0.1:1", true}, {"0.0.0.0:1", "localhost:1", true},
		{"0.0.0.0:1", "[::1]:1", false}, {"0.0.0.0:1", "0.0.0.0:2", false},
		{"[::]:1", "127.0.0.1:1", true}, {"[::]:1", "[::1]:1", true}, {":1", "0.0.0.0:1", true}, {":1", "[::1]:01", true},
		{"127.0.0.1:0", "127.0.0.1:0", false}, {"0.0.0.0:0", "127.0.0.1:0", false},
		{"unix:s", "unix:s", true}, {"unix:s", "unix:t", false}, {"unix:s", ":1", false},
	} {
		a, b := parse(t, c.a), parse(t, c.b)
		if a.Overlaps(b) != c.want || b.Overlaps(a) != c.want {
			t.Errorf("%s and %s: %v and %v, want %v", a, b, a.Overlaps(b), b.Overlaps(a), c.want)
		}
	}
	if (listen.Address{}).Overlaps(listen.Address{}) {
		t.Error("two empty addresses overlap")
	}
}

func parse(t *testing.T, text string) listen.Address {
	t.Helper()
	a, err := listen.Parse(text, "")
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// TestAtSign checks that a name that starts with @ creates an ordinary private socket file, not an abstract socket.
func TestAtSign(t *testing.T) {
	dir, err := os.MkdirTemp("", "ls")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	t.Chdir(dir)
	for _, text := range []string{"unix:@s", "unix:./@s"} {
		a, err := listen.Parse(text, "")
		if err != nil {
			t.Fatal(err)
		}
		s, err := listen.Open(t.Context(), a)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if info, err := os.Lstat("@s"); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: Lstat = %v, %v; want mode 0600", text, info, err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// socketIn returns a Unix socket address in a temporary folder with a short path.
func socketIn(t *testing.T) listen.Address {
	t.Helper()
	dir, err := os.MkdirTemp("", "ls")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return listen.Address{Network: "unix", Text: filepath.Join(dir, "s")}
}

func TestUnixSocket(t *testing.T) {
	a := socketIn(t)
	s, err := listen.Open(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Lstat(a.Text)
	if err != nil || info.Mode().Perm() != 0o600 || info.Mode().Type() != fs.ModeSocket {
		t.Errorf("socket file mode = %v, %v; want a socket with mode 0600", info.Mode(), err)
	}
	conn, err := net.Dial("unix", a.Text)
	if err != nil {
		t.Fatalf("cannot connect: %v", err)
	}
	_ = conn.Close()
	if _, err := listen.Open(t.Context(), a); err == nil || !strings.Contains(err.Error(), "the socket is already in use") {
		t.Errorf("second Open: unexpected error %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(a.Text); err == nil {
		t.Error("the socket file still exists after Close")
	}
	if err := s.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
}

func TestStaleSocketIsReplaced(t *testing.T) {
	a := socketIn(t)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: a.Text, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	_ = l.Close() // leaves the file behind, like a killed process
	s, err := listen.Open(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close() //nolint:errcheck // the folder is removed anyway
	conn, err := net.Dial("unix", a.Text)
	if err != nil {
		t.Fatalf("cannot connect: %v", err)
	}
	_ = conn.Close()
}

func TestOtherFilesStay(t *testing.T) {
	a := socketIn(t)
	for what, make := range map[string]func() error{
		"a file":   func() error { return os.WriteFile(a.Text, []byte("mine"), 0o600) },
		"a folder": func() error { return os.Mkdir(a.Text, 0o700) },
		"a link":   func() error { return os.Symlink("/nowhere", a.Text) },
	} {
		if err := make(); err != nil {
			t.Fatal(err)
		}
		if _, err := listen.Open(t.Context(), a); err == nil || !strings.Contains(err.Error(), "is not a socket") {
			t.Errorf("Open over %s: got %v, want an error that it is not a socket", what, err)
		}
		if _, err := os.Lstat(a.Text); err != nil {
			t.Errorf("%s was removed", what)
		}
		if err := os.Remove(a.Text); err != nil {
			t.Fatal(err)
		}
	}
}

// TestCloseKeepsReplacedFile checks that Close does not remove a file that has replaced the socket.
func TestCloseKeepsReplacedFile(t *testing.T) {
	a := socketIn(t)
	s, err := listen.Open(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(a.Text); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(a.Text, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(a.Text); err != nil {
		t.Errorf("Close removed a file that is not its socket: %v", err)
	}
}

func TestTCP(t *testing.T) {
	s, err := listen.Open(t.Context(), listen.Address{Network: "tcp", Text: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", s.Addr.String())
	if err != nil {
		t.Fatalf("cannot connect: %v", err)
	}
	_ = conn.Close()
	_, err = listen.Open(t.Context(), listen.Address{Network: "tcp", Text: s.Addr.String()})
	if err == nil || !strings.Contains(err.Error(), "is another station running?") {
		t.Errorf("second Open: unexpected error %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
