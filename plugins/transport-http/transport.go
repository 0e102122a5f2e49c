// Package transporthttp answers HTTP requests with net/http. What they ask for is the
// station's to answer; the transport bounds connections, headers and slow clients, and ends
// in order.
package transporthttp

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/transport"
)

// The limits of the server. DESIGN.md says why they are what they are.
const (
	headerTime  = 10 * time.Second       // to send all headers of a request
	headerBytes = 64 << 10               // request line and headers
	idleTime    = 2 * time.Minute        // between two requests of a connection
	silentTime  = 100 * time.Millisecond // a connection without a request may say nothing for this while the station stops
	restTime    = 100 * time.Millisecond // an answer that takes this, or twice as long, begins to look whether its client is there
	queueTime   = 20 * time.Millisecond  // without a new connection, and the station that stops takes none
	graceTime   = 10 * time.Second       // a write may take this and len/minRate
	minRate     = 32 << 10               // bytes per second
	lastTime    = 100 * time.Millisecond // for a last try of a write whose time is over
	maxConns    = 4096                   // open connections, unless set otherwise; others wait in the listener's queue
	clientConns = 512                    // open connections of one client address, unless set otherwise
	stallTime   = 250 * time.Millisecond // a full listener may evict a connection whose client has been silent for this long
)

// schema declares the settings of the plugin.
var schema = plugin.Schema{{
	Name: "max_connections", Type: plugin.Integer, Default: strconv.Itoa(maxConns), Min: 1, Max: 1 << 20,
	Doc: "How many connections may be open at once. A further one replaces a stalled connection, or waits.",
}, {
	Name: "max_connections_per_client", Type: plugin.Integer, Default: strconv.Itoa(clientConns), Min: 1, Max: 1 << 20,
	Doc: "How many connections one client address may have open at once. This machine and the addresses in proxies are exempt.",
}, {
	Name: "access_log", Type: plugin.Bool, Default: "false",
	Doc: "Whether the station's log gets an entry for each request: method, path without its query, status, bytes, duration, request id and object.",
}}

// Transport is the HTTP transport.
type Transport struct {
	log     *slog.Logger
	version string
	use     atomic.Pointer[settings] // nil before Configure
	broken  atomic.Value             // string: why Serve gave up
	counts  counts
}

// settings are what Configure was told.
type settings struct {
	maxConns    int
	clientConns int
	proxies     []netip.Prefix
	accessLog   bool
}

var _ transport.Transport = (*Transport)(nil)

// New returns a transport that logs to log and calls itself version.
func New(log *slog.Logger, version string) *Transport {
	return &Transport{log: log, version: version}
}

// Info says who the plugin is.
func (t *Transport) Info() plugin.Info {
	return plugin.Info{Name: "http", Kind: plugin.Transport, Version: t.version, Options: schema}
}

// Configure takes the options.
func (t *Transport) Configure(_ context.Context, c plugin.Config) error {
	v, err := schema.Parse(c.Options)
	if err != nil {
		return err
	}
	use := &settings{
		maxConns:    int(v.Integer("max_connections")),
		clientConns: int(v.Integer("max_connections_per_client")),
		accessLog:   v.Bool("access_log"),
	}
	for _, text := range c.Proxies {
		proxy, err := netip.ParsePrefix(text)
		if err != nil {
			return errs.Wrap(errs.Invalid, "http.Configure", err, "The proxy address %q is not in CIDR notation.", text)
		}
		use.proxies = append(use.proxies, proxy)
	}
	t.use.Store(use)
	return nil
}

// Health is good until Serve has failed.
func (t *Transport) Health(context.Context) plugin.Health {
	if problem, ok := t.broken.Load().(string); ok {
		return plugin.Health{Problem: problem}
	}
	return plugin.Health{OK: true}
}

// Close has nothing to release: Serve ends with its context.
func (t *Transport) Close(context.Context) error { return nil }

// Serve answers HTTP requests until ctx ends; see transport.Transport. Errors:
// errs.Invalid before Configure, errs.Unavailable where ln fails.
func (t *Transport) Serve(ctx context.Context, ln net.Listener, station http.Handler) error {
	use := t.use.Load()
	if use == nil {
		return errs.New(errs.Invalid, "", "The HTTP transport was not configured.")
	}
	if ln == nil {
		return errs.New(errs.Invalid, "", `The HTTP transport needs to be told where it answers: write listen = "127.0.0.1:8001" in its block.`)
	}
	if u, ok := ln.(*net.UnixListener); ok {
		u.SetUnlinkOnClose(false) // the socket file is the kernel's
	}
	conns := limitConns(ln, use.maxConns)
	conns.counts = &t.counts
	conns.perClient, conns.proxies, conns.log = use.clientConns, use.proxies, t.log
	srv := newServer(t.log, &handler{log: t.log, station: station, stopping: ctx, counts: &t.counts, accessLog: use.accessLog})
	failed := make(chan error, 1)
	go func() { failed <- srv.Serve(conns) }()
	select {
	case err := <-failed:
		_ = srv.Close()
		t.broken.Store("The HTTP listener failed: " + err.Error())
		return errs.Wrap(errs.Unavailable, "http.Serve", err, "The HTTP listener failed.")
	case <-ctx.Done():
	}
	conns.stopAccepting()
	t.log.Debug("the HTTP listener ended", "error", <-failed)
	t.drain(conns)
	_ = srv.Close()
	return nil
}

// drain lets calls in flight finish for at most transport.DrainTime.
func (t *Transport) drain(conns *limited) {
	over := make(chan struct{})
	go func() { conns.open.Wait(); close(over) }()
	select {
	case <-over:
	case <-time.After(transport.DrainTime):
		t.log.Warn("calls in flight were cut off", "after", transport.DrainTime)
	}
}

// newServer returns a server with all limits set. Those of a request's body are
// the handler's, those of a response the connection's.
func newServer(log *slog.Logger, h http.Handler) *http.Server {
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	return &http.Server{
		Handler:                      h,
		DisableGeneralOptionsHandler: true, // "OPTIONS *" gets a JSON answer too
		ReadHeaderTimeout:            headerTime,
		IdleTimeout:                  idleTime,
		MaxHeaderBytes:               headerBytes - 4096, // net/http adds 4096
		Protocols:                    &protocols,
		ConnContext:                  withConn,
		ConnState: func(c net.Conn, s http.ConnState) {
			if c, ok := c.(*conn); ok {
				c.state(s)
			}
		},
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
}

// isTimeout reports whether a deadline of the connection caused err.
func isTimeout(err error) bool {
	ne, ok := errors.AsType[net.Error](err)
	return ok && ne.Timeout()
}
