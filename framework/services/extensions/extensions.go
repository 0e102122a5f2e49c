// Package extensions runs a station's extensions, and sends them the requests of scripts.
package extensions

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/plugin"
)

const (
	restartTime   = 3 * time.Second // how long calls wait for an extension that has gone down; after that, they fail immediately
	configureTime = 30 * time.Second
	maxImpure     = 1024 // running Reads and Writes functions per extension, including those whose callers have timed out
)

// Set holds the running extensions. Once they have all been started, it is safe for concurrent use.
type Set struct {
	host *pluginhost.Host
	all  map[string]*extension
}

type extension struct {
	name       string
	functions  []plugin.Function
	version    *string // of the first process
	socket     string
	supervisor *pluginhost.Supervisor
	pure       fairqueue.Semaphores
	impure     fairqueue.Semaphores
	downSince  atomic.Pointer[time.Time] // nil while the socket accepts connections
}

// New returns an empty Set.
func New(host *pluginhost.Host) *Set { return &Set{host: host, all: map[string]*extension{}} }

// Start runs an extension that has the given functions, until Stop is called.
func (s *Set) Start(ctx context.Context, spec pluginhost.Spec, functions []plugin.Function, c plugin.Config) (err error) {
	e := &extension{name: spec.Name, functions: functions, socket: filepath.Join(s.host.TempDir(), "ext"+strconv.Itoa(len(s.all)))}
	e.supervisor, err = s.host.Supervise(ctx, spec, pluginhost.Use{
		Up:    func(ctx context.Context, p *pluginhost.Plugin) error { return e.up(ctx, p, c) },
		Serve: e.watchSocket,
		Down:  func(error) {},
	})
	if err == nil {
		s.all[e.name] = e
	}
	return err
}

// up puts a process into service. It refuses a program that has been replaced, because VMs and cached responses rely on the first one.
func (e *extension) up(ctx context.Context, p *pluginhost.Plugin, c plugin.Config) error {
	if e.version == nil {
		e.version = new(p.Info.Version)
	}
	if p.Info.Version != *e.version || !slices.Equal(p.Info.Functions, e.functions) {
		return errors.New("its version or its functions have changed; restart the station")
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, configureTime)
	defer cancel()
	err := p.Configure(ctx, c)
	if time.Since(began) >= configureTime {
		return fmt.Errorf("its configure function did not return within %v; connect to other servers on first use", configureTime)
	}
	if err != nil {
		return err
	}
	defer e.downSince.Store(nil)
	return p.Listen(ctx, e.socket)
}

// watchSocket returns an error if the socket is deleted, as by a program that cleans up temporary files.
func (e *extension) watchSocket(ctx context.Context, _ *pluginhost.Plugin) error {
	for timeutil.Sleep(ctx, time.Second) {
		if _, err := os.Stat(e.socket); err != nil {
			return err
		}
	}
	return nil
}

// Stop shuts the extensions down, and waits until they have exited.
func (s *Set) Stop() {
	var stopping sync.WaitGroup
	for _, e := range s.all {
		stopping.Go(e.supervisor.Stop)
	}
	stopping.Wait()
}

// Call implements outgoing.Settings.CallExtension. A job retries its errors, so it waits for a missing extension or function.
func (s *Set) Call(r *outgoing.Request, request *http.Request) (*http.Response, error) {
	ctx, name := request.Context(), strings.TrimPrefix(request.URL.Path, "/")
	e := s.all[request.URL.Host]
	if e == nil {
		return nil, fmt.Errorf("this station has no extension %q", request.URL.Host)
	}
	at := slices.IndexFunc(e.functions, func(f plugin.Function) bool { return f.Name == name })
	if at < 0 {
		return nil, fmt.Errorf("this station's extension %q has no function %q", e.name, name)
	}
	deadline, _ := ctx.Deadline()
	timeLimit := min(time.Until(deadline), r.TimeLimit()) // taken before the wait, so that a queue never makes a function seem to hang
	request.Header.Set("Station-Object", string(r.Caller))
	request.URL.Scheme = "http"
	slots, limit := &e.impure, maxImpure
	if e.functions[at].Effect == plugin.Pure {
		slots, limit = &e.pure, 2*max(2, s.host.CPUs()) // so that one script can use all CPUs
	}
	release, ok := slots.Acquire(ctx, sharesOf(r, limit)...)
	if !ok {
		return nil, fmt.Errorf("the extension %q is busy: %w", e.name, outgoing.ErrBusy)
	}
	conn, err := e.dial(ctx)
	if err != nil {
		release()
		return nil, err
	}
	return e.roundTrip(&callConn{UnixConn: conn, ended: release}, request, timeLimit)
}

// lane is the key of a share that is narrower than a script's. Urgent calls have their own, so that they do not wait
// behind their address's other calls. So do jobs, which can keep a slot for an hour.
type lane struct {
	owner  any // an address, a tenant or a script
	urgent bool
	inJob  bool
}

// sharesOf divides at least four slots. A script with its instances gets half, and an address or a tenant a quarter.
// Jobs get half of each share, and half of all slots.
func sharesOf(r *outgoing.Request, limit int) (shares []fairqueue.Share) {
	add := func(key any, slots int) { shares = append(shares, fairqueue.Share{Key: key, Limit: max(1, slots)}) }
	laneOf := func(owner any) lane { return lane{owner, r.Urgent, r.InJob} }
	script := r.Caller.Script()
	tenant := instance.TenantOrSelf(r.Caller)
	available := limit
	if r.InJob {
		available = limit / 2
	}

	if r.Visitor.IsValid() {
		add(laneOf(r.Visitor), available/4)
	}
	if tenant.IsInstance() {
		add(laneOf(tenant), available/4)
	}
	if r.InJob {
		add(laneOf(script), available/2)
	}
	add(script, limit/2)
	if r.InJob {
		add(nil, available)
	}
	add(nil, limit)
	return shares
}

// dial connects to the extension. It waits for a process that is restarting.
func (e *extension) dial(ctx context.Context) (*net.UnixConn, error) {
	for {
		conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: e.socket})
		if err == nil {
			e.downSince.Store(nil)
			return conn, nil
		}
		e.downSince.CompareAndSwap(nil, new(time.Now()))
		since := e.downSince.Load()
		if since != nil && time.Since(*since) > restartTime || !timeutil.Sleep(ctx, 20*time.Millisecond) {
			return nil, fmt.Errorf("the extension %q is down (%w)", e.name, errors.Unwrap(err))
		}
	}
}

// roundTrip sends a request on a connection of its own, because net/http may resend a request if a reused connection fails.
func (e *extension) roundTrip(conn *callConn, request *http.Request, timeLimit time.Duration) (*http.Response, error) {
	// The margin lets the caller time out first, because an error response would make it retry a long request.
	request.Header.Set(kernelside.ExtensionTimeout, (timeLimit + time.Second).String())
	ctx, cancel := context.WithTimeout(request.Context(), timeLimit)
	context.AfterFunc(ctx, func() {
		cancel()
		_ = conn.Close() // in case the transport has never asked for it
	})
	t := http.Transport{
		DisableKeepAlives:  true,
		DisableCompression: true,
		DialContext:        func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}
	response, err := t.RoundTrip(request.WithContext(ctx))
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		err = failed.Err // without the socket's path
	}
	switch {
	case err == nil || outgoing.IsPermanent(err):
		return response, err
	case ctx.Err() != nil:
		return nil, fmt.Errorf("no response within %v", timeLimit)
	}
	return nil, fmt.Errorf("the extension %q did not respond; it may have crashed (%s)", e.name, err.Error())
}

// callConn is the connection of one call. It tells when the function has ended, which can be long after its caller has timed out.
// Until then, the function keeps its slot.
type callConn struct {
	*net.UnixConn
	ended   func()
	closing sync.Once
}

// Close cancels the function's context. The connection stays open until the extension responds or exits.
func (c *callConn) Close() error {
	c.closing.Do(func() {
		_ = c.CloseWrite() // fails if the extension has closed its end
		go func() {
			_, _ = c.Read(make([]byte, 1))
			_ = c.UnixConn.Close()
			c.ended()
		}()
	})
	return nil
}
