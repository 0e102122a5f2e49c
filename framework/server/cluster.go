package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// clusterFolder returns the folder for a station's cluster data. It exists only on cluster members.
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
		if err := archiveOldData(c); err != nil {
			return nil, fmt.Errorf("cannot move away the data that this station had before it joined: %w", err)
		}
	}
	c.Station = me.Station
	return me, nil
}

// archiveOldData moves the data that a station stored before it joined a cluster into a separate folder, because the
// cluster may have different objects with the same IDs.
func archiveOldData(c *Config) error {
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
		if in, err := os.ReadDir(filepath.Join(c.Data, e.Name())); err == nil && len(in) == 0 { // skip empty folders
			continue
		}
		if err := os.Mkdir(to, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if err := os.Rename(filepath.Join(c.Data, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
		if e.Name() == "scripts" { // recreate the fallback scripts folder, which receives the cluster's scripts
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

// httpURL returns the URL of the operator's HTTP listener, or "" if there is none on TCP.
func httpURL(ctx context.Context, transports []config.Plugin, at []net.Addr) string {
	for i, t := range transports {
		if tcp, ok := at[i].(*net.TCPAddr); ok && t.Name == "http" && !t.Serving.ObjectsOnly {
			return "http://" + listen.Reachable(tcp, listen.OwnAddress(ctx))
		}
	}
	return ""
}

// startNode starts the cluster plugin and this station's node in the peer network, and sets c.node. stop ends both.
func startNode(
	ctx context.Context, c *Config, me *cluster.Identity, plugins *pluginhost.Host, data *pluginhost.Storage,
) (stop func(), err error) {
	var store pluginhost.Cluster
	folder := clusterFolder(c.Data)
	spec := pluginhost.Spec{Kind: plugin.Cluster, Name: c.ClusterPlugin.Name, Command: c.ClusterPlugin.Command}
	use := store.Use(plugin.Config{Station: c.Station, DataDir: me.PluginFolder(folder), Options: c.ClusterPlugin.Options})
	run, err := plugins.Supervise(ctx, spec, use)
	if err != nil {
		return nil, err
	}
	c.founder = me.Bootstraps()
	c.node, err = cluster.Start(ctx, cluster.Options{
		Folder: folder, Identity: me, Settings: c.Cluster, Version: c.Version, Log: c.Log, Plugin: &store, Source: data.Version,
	})
	if err != nil {
		run.Stop()
		return nil, err
	}
	stop = sync.OnceFunc(func() {
		run.Stop() // before the connections close, so that a leader can hand over
		c.node.Close()
	})
	if err := c.node.AwaitHeartbeat(ctx); err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// servePeers starts to serve the other stations. It restarts this station when its place in the cluster changes, and stops it if
// another machine runs with its key.
func (s *Server) servePeers(ctx context.Context, forwarded http.Handler) {
	node := s.member.Node
	handlers := s.member.Replicator.Handlers()
	maps.Copy(handlers, s.Views.PeerHandlers())
	node.Serve(cluster.Service{
		API:      forwarded,
		Invoke:   s.invokeForPeer,
		Versions: s.Sources.VersionsBetween,
		Follow:   s.Sources.AwaitVersion,
		Report:   s.member.Report,
		Calls:    s.Monitor.CallCounts,
		Handlers: handlers,
	})
	go func() {
		select {
		case <-node.RestartNeeded():
			s.config.stop(cmp.Or(node.Err(), errRestart))
		case <-ctx.Done():
		}
	}()
}

// invokeForPeer runs a call from an object on another station.
func (s *Server) invokeForPeer(ctx context.Context, c model.Call) (model.Result, error) {
	r, err := s.Kernel.Invoke(ctx, c)
	if err != nil {
		return model.Result{}, s.Sources.CallerError(err, c)
	}
	return r, nil
}

// load measures this station for the cluster's member list.
func (s *Server) load(ctx context.Context) cluster.Report {
	l := s.machine.Load(ctx)
	return cluster.Report{URL: s.config.url, CPU: l.Processors, ProcessCPU: l.Own, Memory: l.Memory, Objects: s.Sources.Count()}
}

// progressInterval is the pause between two reports of the initial sync's progress.
const progressInterval = 100 * time.Millisecond

// reportSync calls notify with the progress of the initial sync until that is done, then logs its duration. notify may be nil.
func (s *Server) reportSync(ctx context.Context, notify func(replication.SyncProgress)) {
	for started := time.Now(); ; {
		progress := s.member.Replicator.SyncProgress()
		if notify != nil && progress.Objects > 0 {
			notify(progress)
		}
		if progress.Done {
			if progress.Objects > 0 {
				s.log.Info("the station has caught up with its peers",
					"objects", progress.Objects, "bytes", progress.Bytes, "took", time.Since(started).Round(time.Millisecond))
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
