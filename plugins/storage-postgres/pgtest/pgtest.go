// Package pgtest runs real PostgreSQL servers for tests. Tests that use it need the build tag external.
package pgtest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/dbbasic/station/sdk/testenv"
)

// The name and password of the superuser. Tests can search output for Password to detect a leaked URL.
const (
	User     = "station"
	Password = "pgtest-Secret-7Qx"
)

// Server is a PostgreSQL server that listens on a loopback port and keeps that port across restarts.
type Server struct {
	Dir  string // private directory that holds the data directory and the log
	Port int

	bin       string              // directory of the PostgreSQL programs
	owner     *syscall.Credential // nil unless the tests run as root, which PostgreSQL refuses
	watchdog  *exec.Cmd
	lifeline  io.Closer // the watchdog cleans up when this pipe closes
	databases atomic.Int64
}

// New starts a server that is removed when the test ends. Each setting is a line of postgresql.conf.
func New(t testing.TB, settings ...string) *Server {
	t.Helper()
	s, err := Launch(settings...)
	must(t, err)
	t.Cleanup(s.Close)
	return s
}

var shared = sync.OnceValues(func() (*Server, error) { return Launch("fsync = off", "max_connections = 300") })

// Shared returns a server that is shared by all tests in the process and removed when the process exits. The server does not sync to disk,
// and tests must not stop it.
func Shared() (*Server, error) { return shared() }

// Database creates an empty database on the shared server and returns its URL.
func Database(t testing.TB) string {
	t.Helper()
	s, err := Shared()
	must(t, err)
	return s.Database(t)
}

// Launch is like New, but the server runs until Close is called or the process exits.
func Launch(settings ...string) (*Server, error) {
	s, err := prepare()
	if err != nil {
		return nil, err
	}
	err = s.initialize()
	if err == nil {
		err = s.configure(settings)
	}
	if err == nil {
		err = s.start()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// watchdogScript stops and removes the server when the script's standard input closes, which happens even if the test binary is killed.
const watchdogScript = `read -r _; "$1/pg_ctl" stop -D "$2/data" -m immediate; rm -rf "$2"`

// prepare returns a server that has a directory, a port and a watchdog, but no data directory.
func prepare() (s *Server, err error) {
	s = &Server{}
	if s.bin, err = findPrograms(); err != nil {
		return nil, err
	}
	if s.owner, err = unprivileged(); err != nil {
		return nil, err
	}
	if s.Port, err = testenv.FreePort(); err != nil {
		return nil, err
	}
	parent := ""
	if s.owner != nil {
		parent = "/tmp" // $TMPDIR may be accessible only to root
	}
	if s.Dir, err = os.MkdirTemp(parent, "pgtest-"); err != nil {
		return nil, err
	}
	s.watchdog = s.Command("/bin/sh", "-c", watchdogScript, "watchdog", s.bin, s.Dir)
	s.lifeline, err = s.watchdog.StdinPipe()
	if err == nil {
		err = s.own(s.Dir)
	}
	if err == nil {
		err = s.watchdog.Start()
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(s.Dir))
	}
	return s, nil
}

// findPrograms returns the directory that contains initdb. Debian does not put that directory on the PATH.
func findPrograms() (string, error) {
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path)
		return filepath.Dir(path), err
	}
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if len(found) == 0 {
		return "", errors.New("this test needs PostgreSQL: install it, and put initdb on the PATH")
	}
	return filepath.Dir(found[len(found)-1]), nil
}

func unprivileged() (*syscall.Credential, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	u, err := user.Lookup("nobody")
	if err != nil {
		return nil, err
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, errors.Join(uidErr, gidErr)
}

// own makes the server's user the owner of a file.
func (s *Server) own(path string) error {
	if s.owner == nil {
		return nil
	}
	return os.Chown(path, int(s.owner.Uid), int(s.owner.Gid))
}

// Command returns a command that runs in s.Dir as the server's user. The command has its own process group so that Ctrl-C does not reach
// it. A relative name refers to a PostgreSQL program.
func (s *Server) Command(name string, args ...string) *exec.Cmd {
	if !filepath.IsAbs(name) {
		name = filepath.Join(s.bin, name)
	}
	cmd := exec.Command(name, args...)
	cmd.Dir = s.Dir
	cmd.Env = []string{"PATH=/usr/bin:/bin", "LC_ALL=C", "PGCTLTIMEOUT=300"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.owner, Setpgid: true}
	return cmd
}

func (s *Server) run(name string, args ...string) error {
	if out, err := s.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s%s", name, err, out, s.Log())
	}
	return nil
}

// WriteFile creates a file in s.Dir that only the server's user can read.
func (s *Server) WriteFile(name string, content []byte) error {
	path := filepath.Join(s.Dir, name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		return err
	}
	return s.own(path)
}

func (s *Server) initialize() error {
	if err := s.WriteFile("password", []byte(Password)); err != nil {
		return err
	}
	return s.run("initdb", "-D", "data", "-U", User, "--pwfile=password", "--auth=scram-sha-256", "-E", "UTF8", "--no-sync")
}

// configure appends the server's address and the given settings to postgresql.conf.
func (s *Server) configure(settings []string) error {
	text, err := os.ReadFile(filepath.Join(s.Dir, "data/postgresql.conf"))
	if err != nil {
		return err
	}
	text = fmt.Appendf(text, "listen_addresses = '127.0.0.1'\nport = %d\nunix_socket_directories = ''\n%s\n",
		s.Port, strings.Join(settings, "\n"))
	return s.WriteFile("data/postgresql.conf", text)
}

func (s *Server) start() error { return s.run("pg_ctl", "start", "-D", "data", "-l", "log") }

// Start starts a stopped server and waits until it accepts connections.
func (s *Server) Start(t testing.TB) {
	t.Helper()
	must(t, s.start())
}

// Stop disconnects all clients and shuts the server down cleanly.
func (s *Server) Stop(t testing.TB) {
	t.Helper()
	must(t, s.run("pg_ctl", "stop", "-D", "data", "-m", "fast"))
}

// Kill ends all of the server's processes without a checkpoint, so the next Start runs crash recovery.
func (s *Server) Kill(t testing.TB) {
	t.Helper()
	must(t, s.run("pg_ctl", "stop", "-D", "data", "-m", "immediate"))
}

// Close kills the server and removes its directory.
func (s *Server) Close() {
	_ = s.lifeline.Close()
	_ = s.watchdog.Wait() // a leftover temporary directory must not fail a test
}

// Log returns the server's log.
func (s *Server) Log() string {
	text, _ := os.ReadFile(filepath.Join(s.Dir, "log")) // missing until the first start
	return string(text)
}

// Address returns the server's host and port.
func (s *Server) Address() string { return "127.0.0.1:" + strconv.Itoa(s.Port) }

// URL returns the superuser's URL for a database. The URL already has a query string, so callers can append "&name=value".
func (s *Server) URL(database string) string {
	return "postgres://" + User + ":" + Password + "@" + s.Address() + "/" + database + "?sslmode=disable"
}

// CreateDatabase creates an empty database and returns its URL.
func (s *Server) CreateDatabase() (string, error) {
	name := fmt.Sprint("test", s.databases.Add(1))
	return s.URL(name), connected(s.URL("postgres"), func(ctx context.Context, c *pgx.Conn) error {
		_, err := c.Exec(ctx, "CREATE DATABASE "+name)
		return err
	})
}

// Database is like CreateDatabase, but fails the test on an error.
func (s *Server) Database(t testing.TB) string {
	t.Helper()
	url, err := s.CreateDatabase()
	must(t, err)
	return url
}

// ExpireLease ends the lease of a killed station so that another station can take over immediately. Tests can then use a long lease, which
// does not expire by accident on a slow machine.
func ExpireLease(t testing.TB, url string) {
	t.Helper()
	Exec(t, url, `UPDATE station.lease SET duration_ns = 0, priority = 0`)
}

// Exec runs SQL statements on a new connection.
func Exec(t testing.TB, url string, statements ...string) {
	t.Helper()
	must(t, connected(url, func(ctx context.Context, c *pgx.Conn) error {
		for _, statement := range statements {
			if _, err := c.Exec(ctx, statement); err != nil {
				return fmt.Errorf("%s: %w", statement, err)
			}
		}
		return nil
	}))
}

// Query opens a new connection and runs a query that returns a single value.
func Query[T any](t testing.TB, url, query string, args ...any) (value T) {
	t.Helper()
	must(t, connected(url, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, query, args...).Scan(&value)
	}))
	return value
}

func connected(url string, f func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	c, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, c), c.Close(ctx))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// PID returns the process ID of the running server. Its sessions are child processes.
func (s *Server) PID(t testing.TB) (pid int) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(s.Dir, "data", "postmaster.pid"))
	must(t, err)
	_, err = fmt.Sscan(string(text), &pid)
	must(t, err)
	return pid
}
