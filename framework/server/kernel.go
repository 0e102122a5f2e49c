// Package server puts a station together: the plugins, the objects and what runs them. It starts the parts in the order
// in which they need each other, ends them in the reverse order, and leaves all else to them.
package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
)

// Config is what a station is started with. All fields but Settings, Alerts,
// Ready and Copying are required.
type Config struct {
	Station    id.Station
	Version    string // of the binary
	Data       string // folder; made where there is none
	Scripts    string // folder; must exist
	Storage    config.Plugin
	Transports []config.Plugin // at least one

	Cluster       cluster.Settings // empty for a station that is in no cluster, or goes on in its own
	ClusterPlugin config.Plugin    // runs on members of a cluster alone
	member        member

	Log      *slog.Logger
	Settings luahost.Settings // of scripts
	Alerts   []string         // mail addresses and URLs that hear when the station or its cluster turns bad
	API      API
	// Ready is called once the station answers, with its id, which a cluster may have changed, and
	// the address of each transport, nil for one that does not listen.
	Ready   func(station id.Station, addrs []net.Addr)
	Copying func(replication.SyncProgress) // told again and again how far a station is that has to copy what others have; nil if nobody wants to know
}

// API gives what answers the clients of each transport, until ctx ends; at is nil for one that does not listen.
type API func(ctx context.Context, log *slog.Logger, station id.Station, h *Host) func(s Serving, at net.Addr) http.Handler

// Serving is what the clients of a transport may do.
type Serving = listen.Serving

// Run runs a station until ctx ends, and gives nil after an orderly end.
func Run(ctx context.Context, c Config) error {
	data, err := filepath.Abs(c.Data)
	if err != nil {
		return fmt.Errorf("data folder: %w", err)
	}
	c.Data = data
	scripts, err := scriptdir.OpenFolder(c.Scripts, c.Log) // a wrong folder is told before the station listens
	if err == nil {
		err = scripts.Close()
	}
	if err != nil {
		return err
	}
	sockets, err := openSockets(ctx, c.Transports)
	if err != nil {
		return err
	}
	defer closeSockets(sockets) //nolint:errcheck // closed already after an orderly end
	plugins, err := pluginhost.New(c.Log)
	if err != nil {
		return err
	}
	defer plugins.Close()
	for again := true; again && err == nil; {
		again, err = run(ctx, c, plugins, sockets)
		if again {
			c.Log.Info("the station starts anew, as a member of its cluster")
		}
	}
	if err != nil && ctx.Err() != nil { // told to stop while it was starting
		c.Log.Info("station was stopped before it was ready", "cause", err)
		return nil
	}
	return err
}

// run runs a station until ctx ends, or until it has to start anew since it has founded a cluster
// or got another place in it. Its sockets stay open then, so that clients wait instead of being refused.
func run(ctx context.Context, c Config, plugins *pluginhost.Host, sockets []*listen.Socket) (again bool, err error) {
	scripts, err := scriptdir.OpenFolder(c.Scripts, c.Log)
	if err != nil {
		return false, err
	}
	defer scripts.Close() //nolint:errcheck // it was only read
	me, err := loadIdentity(ctx, &c)
	if err != nil {
		return false, err
	}
	var store pluginhost.Storage
	storageSpec := pluginhost.Spec{Kind: plugin.Storage, Name: c.Storage.Name, Command: c.Storage.Command}
	storageRun, err := plugins.Supervise(ctx, storageSpec, store.Use(plugin.Config{Station: c.Station, DataDir: c.Data, Options: c.Storage.Options}))
	if err != nil {
		return false, err
	}
	defer storageRun.Stop()

	at := addresses(sockets)
	c.member.url = httpURL(ctx, c.Transports, at)
	leave := func() {}
	if me != nil {
		if leave, err = takePart(ctx, &c, me, plugins, &store); err != nil {
			return false, err
		}
	}
	defer leave()
	ctx, c.member.anew = context.WithCancelCause(ctx)
	defer c.member.anew(nil)
	defer func() {
		if err != nil && context.Cause(ctx) == errAnew { //nolint:errorlint // the value itself
			again, err = true, nil // that has stopped the start
		}
	}()
	h, err := Open(ctx, c, scripts, &store, plugins)
	if err != nil {
		return false, err
	}
	defer h.Close()
	defer h.watch(ctx, c.Alerts)()
	api := c.API(ctx, c.Log, c.Station, h)
	if me != nil {
		h.answerStations(ctx, api(Serving{Stations: true}, nil))
		defer func() { // once the transports have stopped, and while objects still answer other stations
			h.flush()
			leave()
		}()
		go h.tellCopying(ctx, c.Copying)
	}
	var running transports
	defer running.stop()
	for i, t := range c.Transports {
		if err := running.start(ctx, plugins, t, sockets[i], &store, c.Station, api(t.Serving, at[i])); err != nil {
			return false, err
		}
	}

	if c.Ready != nil {
		c.Ready(c.Station, at)
	}
	h.processors.Run(ctx)
	<-ctx.Done()
	if context.Cause(ctx) == errAnew { //nolint:errorlint // the value itself
		return true, nil
	}
	if me != nil && h.node.Err() != nil {
		return false, h.node.Err()
	}
	c.Log.Info("station is stopping")
	// From here on only the transports have the sockets: once they stop listening,
	// clients are refused instead of waiting for nobody.
	return false, closeSockets(sockets)
}
