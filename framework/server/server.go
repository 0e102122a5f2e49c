// Package server starts the parts of a station in dependency order, and stops them in reverse order. It implements no features.
package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"time"

	"github.com/dbbasic/station/framework/api"
	"github.com/dbbasic/station/framework/backup/schedule"
	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/lease"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/transport"
)

// Config configures a station. All fields except Domain, Backup, Cluster, Settings, Alerts, AlertDelay and the callbacks are required.
type Config struct {
	Station    id.Station
	Version    string // the binary's version
	Data       string // folder; created if it does not exist
	Scripts    string // folder; must exist
	Watch      bool
	Domain     string // the station's own host name
	Storage    config.Plugin
	Lease      time.Duration   // how long the lease on shared storage lasts; unused for other storage
	Transports []config.Plugin // at least one
	Limits     config.Limits
	Backup     schedule.Settings

	Cluster       cluster.Settings // empty for a standalone station, or for an existing cluster member
	ClusterPlugin config.Plugin    // runs only on members

	Log        *slog.Logger
	Settings   luahost.Settings // for scripts
	Alerts     []string         // email addresses and URLs to notify of critical problems
	AlertDelay time.Duration    // see alert.Options.Delay

	// Ready is called once the station is serving requests. It receives the station's ID, which can change on joining a
	// cluster, and each transport's address (nil for a transport that does not listen).
	Ready func(station id.Station, addrs []net.Addr)
	// Waiting is called when a station on shared storage starts waiting for the lease and whenever the reason for waiting changes. Ready is
	// called at each takeover.
	Waiting func(reason lease.Status, addrs []net.Addr)
	// Syncing is called repeatedly while the station catches up with its peers.
	Syncing func(replication.SyncProgress)

	// The run function sets the following fields for Open.
	node    *cluster.Node           // nil on a standalone station
	founder bool                    // the station is creating a cluster; see foundingFile
	url     string                  // the operator API's URL; empty if other machines cannot reach it
	stop    context.CancelCauseFunc // ends the current run

	guard *leaseGuard // nil unless the storage is shared
}

// errRestart is the cause that makes Run restart the parts instead of returning.
var errRestart = errors.New("station is restarting")

// Run runs a station until ctx ends. It returns nil after a clean shutdown.
func Run(ctx context.Context, c Config) error {
	data, err := filepath.Abs(c.Data)
	if err != nil {
		return fmt.Errorf("data folder: %w", err)
	}
	c.Data = data
	sockets, err := openSockets(ctx, c.Transports)
	if err != nil {
		return err
	}
	defer closeSockets(sockets) //nolint:errcheck // already closed after a clean shutdown
	plugins, err := pluginhost.New(c.Log)
	if err != nil {
		return err
	}
	defer plugins.Close()
	if c.Storage.Shared {
		return runShared(ctx, c, plugins, sockets)
	}
	for restart := true; restart && err == nil; {
		restart, err = run(ctx, c, plugins, sockets)
		if restart {
			c.Log.Info("station is restarting as a cluster member")
		}
	}
	if err != nil && ctx.Err() != nil { // canceled during startup
		c.Log.Info("station was stopped before it was ready", "cause", err)
		return nil
	}
	return err
}

// run runs a station until ctx ends, or until it must restart because its cluster membership changed. The sockets stay open
// during a restart, so that clients wait instead of being refused.
func run(ctx context.Context, c Config, plugins *pluginhost.Host, sockets []*listen.Socket) (restart bool, err error) {
	me, err := loadIdentity(ctx, &c)
	if err != nil {
		return false, err
	}
	var store pluginhost.Storage
	storageRun, err := startStorage(ctx, &c, plugins, &store)
	if err != nil {
		return false, err
	}
	defer storageRun.Stop()

	at := addresses(sockets)
	c.url = httpURL(ctx, c.Transports, at)
	stopNode := func() {}
	if me != nil {
		if stopNode, err = startNode(ctx, &c, me, plugins, &store); err != nil {
			return false, err
		}
	}
	defer stopNode()
	ctx, c.stop = context.WithCancelCause(ctx)
	defer c.stop(nil)
	defer func() {
		if err != nil && context.Cause(ctx) == errRestart { //nolint:errorlint // the cause is never wrapped
			restart, err = true, nil // the restart interrupted startup
		}
	}()
	s, err := Open(ctx, c, &store, plugins)
	if err != nil {
		return false, err
	}
	defer s.Close()
	if c.founder {
		if err := endFounding(c.Data); err != nil {
			return false, err
		}
	}
	stopAlerts := s.Views.Watch(ctx, c.Alerts, c.AlertDelay, s.outgoing.Settings)
	defer stopAlerts()
	handlerFor := api.New(ctx, c.Log, c.Station, s.Parts)
	if me != nil {
		s.servePeers(ctx, handlerFor(api.Serving{Stations: true}, nil))
		defer func() { // runs after the transports stop, while objects still serve other stations
			s.flush()
			stopNode()
		}()
		go s.reportSync(ctx, c.Syncing)
	}
	var running transports
	defer running.stop()
	for i, t := range c.Transports {
		handler := transport.WithHostNames(handlerFor(t.Serving, at[i]), s.hostNames)
		if err := running.start(ctx, plugins, t, sockets[i], store.Boot, &c, handler); err != nil {
			return false, err
		}
	}
	stopBackups := s.startBackupSchedule(ctx)
	defer stopBackups()

	if c.Ready != nil {
		c.Ready(c.Station, at)
	}
	s.tuner.Run(ctx)
	<-ctx.Done()
	if context.Cause(ctx) == errRestart { //nolint:errorlint // the cause is never wrapped
		return true, nil
	}
	if me != nil && c.node.Err() != nil {
		return false, c.node.Err()
	}
	c.Log.Info("station is stopping")
	// Close this process's copies of the sockets. Once the transports stop listening, clients are then refused instead of
	// being left waiting.
	return false, closeSockets(sockets)
}

// startStorage runs the storage plugin and connects it to store.
func startStorage(ctx context.Context, c *Config, plugins *pluginhost.Host, store *pluginhost.Storage) (*pluginhost.Supervisor, error) {
	spec := pluginhost.Spec{Kind: plugin.Storage, Name: c.Storage.Name, Command: c.Storage.Command}
	return plugins.Supervise(ctx, spec, store.Use(plugin.Config{Station: c.Station, DataDir: c.Data, Options: c.Storage.Options}))
}
