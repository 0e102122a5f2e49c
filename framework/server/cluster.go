package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// clusterFolder is where a station keeps what belongs to its cluster. It is there exactly on members.
func clusterFolder(data string) string { return filepath.Join(data, "cluster") }

// loadIdentity returns the identity of the station in its cluster, or nil if it is standalone. A station that is
// configured to join or found a cluster does that first.
func loadIdentity(ctx context.Context, c *Config) (*cluster.Identity, error) {
	folder := clusterFolder(c.Data)
	me, err := cluster.Load(folder)
	if me == nil && err == nil {
		switch {
		case c.Cluster.Join != "":
			me, err = cluster.Join(ctx, folder, c.Station, c.Version, c.Cluster, c.Log)
		case c.Cluster.Token != "":
			me, err = cluster.Bootstrap(ctx, folder, c.Station, c.Cluster)
		}
	}
	if me == nil || err != nil {
		return nil, err
	}
	if me.IsNew() {
		if err := setDataAside(c); err != nil {
			return nil, fmt.Errorf("cannot move away the data that this station had before it joined: %w", err)
		}
	}
	c.Station = me.Station
	return me, nil
}

// setDataAside moves what a station had stored before it joined a cluster into a folder of its
// own: the cluster has other objects, perhaps of the same names.
func setDataAside(c *Config) error {
	entries, err := os.ReadDir(c.Data)
	if err != nil {
		return err
	}
	to := filepath.Join(c.Data, "before-cluster-"+time.Now().UTC().Format("20060102T150405"))
	moved := false
	for _, e := range entries {
		if e.Name() == "cluster" || strings.HasPrefix(e.Name(), "before-cluster-") {
			continue
		}
		if in, err := os.ReadDir(filepath.Join(c.Data, e.Name())); err == nil && len(in) == 0 { // nothing was stored there
			continue
		}
		if err := os.Mkdir(to, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if err := os.Rename(filepath.Join(c.Data, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
		if e.Name() == "scripts" { // the bundled objects of a station without another folder for scripts: those of the cluster come there
			if err := os.Mkdir(filepath.Join(c.Data, e.Name()), 0o755); err != nil {
				return err
			}
		}
		moved = true
	}
	if moved {
		if err := errors.Join(folder.Sync(to), folder.Sync(c.Data)); err != nil {
			return err
		}
		c.Log.Warn("moved the data that this station had before it joined the cluster; "+
			"to access it, start a station with that folder as its data folder", "folder", to)
	}
	return nil
}

// member is what a station is to its cluster, if it is in one.
type member struct {
	node   *cluster.Node // nil for a station on its own
	founds bool          // it is the first, and starts for the first time as such
	url    string        // where it answers over HTTP; empty if others cannot ask it
	anew   context.CancelCauseFunc
}

// errAnew ends a run of a station that has to start anew.
var errAnew = errors.New("the station starts anew")

// takePart starts the cluster plugin and this station's part in the network; leave ends both.
func takePart(ctx context.Context, c *Config, me *cluster.Identity, plugins *pluginhost.Host, data *pluginhost.Storage) (leave func(), err error) {
	var store pluginhost.Cluster
	folder := clusterFolder(c.Data)
	spec := pluginhost.Spec{Kind: plugin.Cluster, Name: c.ClusterPlugin.Name, Command: c.ClusterPlugin.Command}
	run, err := plugins.Supervise(ctx, spec, store.Use(plugin.Config{Station: c.Station, DataDir: me.PluginFolder(folder), Options: c.ClusterPlugin.Options}))
	if err != nil {
		return nil, err
	}
	m := &c.member
	m.founds = me.Bootstraps()
	m.node, err = cluster.Start(ctx, cluster.Options{
		Folder: folder, Identity: me, Settings: c.Cluster, Version: c.Version, Log: c.Log, Plugin: &store, Source: data.Version,
	})
	if err != nil {
		run.Stop()
		return nil, err
	}
	leave = sync.OnceFunc(func() {
		run.Stop() // before the connections end: a leader has another station lead
		m.node.Close()
	})
	if err := m.node.AwaitHeartbeat(ctx); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// answerStations has other stations answered. It starts this one anew when it has got another place in the cluster, and
// stops it if another machine runs with its key.
func (h *Host) answerStations(ctx context.Context, api http.Handler) {
	h.node.Serve(cluster.Service{API: api, Invoke: h.invoke, Versions: h.Sources.VersionsBetween, Follow: h.Sources.AwaitVersion, Report: h.Cluster.(*membership.Member).Report, Calls: h.monitor.CallCounts, Handlers: h.questions()})
	go func() {
		select {
		case <-h.node.RestartNeeded():
			h.anew(cmp.Or(h.node.Err(), errAnew))
		case <-ctx.Done():
		}
	}()
}

// httpURL is where the station answers operators over HTTP; empty if only this machine can ask it.
func httpURL(ctx context.Context, transports []config.Plugin, at []net.Addr) string {
	for i, t := range transports {
		if tcp, ok := at[i].(*net.TCPAddr); ok && t.Name == "http" && !t.Serving.ObjectsOnly {
			return "http://" + listen.Reachable(tcp, listen.OwnAddress(ctx))
		}
	}
	return ""
}

// progressInterval is the pause between two reports of the initial sync's progress.
const progressInterval = 100 * time.Millisecond

// tellCopying tells a function how far this station is until it has all, and the log how long it took. Tell may be nil.
func (h *Host) tellCopying(ctx context.Context, tell func(replication.SyncProgress)) {
	for began := time.Now(); ; {
		now := h.copies.SyncProgress()
		if tell != nil && now.Objects > 0 {
			tell(now)
		}
		if now.Done {
			if now.Objects > 0 {
				h.log.Info("the station has caught up with its peers",
					"objects", now.Objects, "bytes", now.Bytes, "took", time.Since(began).Round(time.Millisecond))
			}
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(progressInterval):
		}
	}
}

// invoke runs a call that another station forwarded.
func (h *Host) invoke(ctx context.Context, c model.Call) (model.Result, error) {
	r, err := h.Kernel.Invoke(ctx, c)
	if err != nil {
		return model.Result{}, h.Sources.CallerError(err, c)
	}
	return r, nil
}

// load measures this station for the cluster's member list.
func (h *Host) load(ctx context.Context) cluster.Report {
	l := h.machine.Load(ctx)
	return cluster.Report{URL: h.url, CPU: l.Processors, ProcessCPU: l.Own, Memory: l.Memory, Objects: h.Sources.Count()}
}
