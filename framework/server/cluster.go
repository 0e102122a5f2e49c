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
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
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
	h.node.Serve(cluster.Service{API: api, Invoke: h.Invoke, Versions: h.objects.VersionsBetween, Follow: h.objects.AwaitVersion, Report: h.report, Calls: h.dispatch.CallsOf, Handlers: h.questions()})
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

// Cluster says which stations there are.
func (h *Host) Cluster(ctx context.Context) cluster.Info {
	if h.node == nil {
		r := h.report(ctx)
		return cluster.Info{Leader: h.station, Members: []cluster.Member{{
			Station: h.station, Version: h.version, Active: true, Heartbeat: time.Now(), CPU: r.CPU, Memory: r.Memory,
			Objects: r.Objects, Voter: true, Homes: r.Objects,
		}}}
	}
	return h.node.Members()
}

// report is what other stations learn of this one.
func (h *Host) report(ctx context.Context) cluster.Report {
	l := h.machine.Load(ctx)
	r := cluster.Report{URL: h.url, CPU: l.Processors, ProcessCPU: l.Own, Memory: l.Memory, Objects: h.objects.Count()}
	if h.copies != nil {
		r.Lags, r.Syncing = map[id.Station]time.Duration{}, !h.copies.SyncProgress().Done
		for station, l := range h.copies.Lag() {
			r.Lags[station] = l.Time
		}
	}
	return r
}

// Elsewhere gives the station that runs an object, where that is another one than this.
func (h *Host) Elsewhere(object id.Object) id.Station {
	if h.node == nil {
		return ""
	}
	if home := h.node.Home(object); home != h.station {
		return home
	}
	return ""
}

// AwaitHome waits until this station, an object's home, has all that earlier homes had, but no longer than a call would.
func (h *Host) AwaitHome(ctx context.Context, object id.Object) error {
	if h.copies == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, h.dispatch.Limits.MaxTime)
	defer cancel()
	return h.copies.AwaitOpen(ctx, object)
}

// Pass passes a request on to another station, once. After an error nothing was written to w.
func (h *Host) Pass(w http.ResponseWriter, r *http.Request, to id.Station) error {
	if h.node == nil {
		return errs.New(errs.NotFound, "no_such_station", "There is no station %q: this station is in no cluster.", to)
	}
	return h.node.ForwardHTTP(w, r, to)
}

// awaitOthers waits for a moment until all stations of the cluster run a version of an object, or
// none does, which is version 0.
func (h *Host) awaitOthers(ctx context.Context, object id.Object, version uint64) {
	if h.node != nil {
		h.node.AwaitPeers(ctx, object, version)
	}
}

// errNoCluster is the error of what only a member of a cluster can do.
func errNoCluster() error {
	return errs.New(errs.Conflict, "no_cluster", "This station is in no cluster; \"station cluster init\" founds one.")
}

// Found makes this station the first of a cluster. It starts anew as such within a moment.
// Where listen and advertise are empty, the settings say at which address the others reach it.
func (h *Host) Found(ctx context.Context, listen, advertise string) error {
	s := h.settings
	s.Listen, s.Advertise = cmp.Or(listen, s.Listen), cmp.Or(advertise, s.Advertise)
	if _, err := cluster.Bootstrap(ctx, clusterFolder(h.data), h.station, s); err != nil {
		return err
	}
	h.anew(errAnew)
	return nil
}

// JoinToken gives the secret with which other stations join.
func (h *Host) JoinToken() (string, error) {
	if h.node == nil {
		return "", errNoCluster()
	}
	return h.node.Token()
}

// RemoveStation removes another station from the cluster for good.
func (h *Host) RemoveStation(ctx context.Context, station id.Station) error {
	if h.node == nil {
		return errNoCluster()
	}
	return h.node.Remove(ctx, station)
}

// Recover makes this station decide alone, since the others that had votes are lost. It starts anew within a moment.
func (h *Host) Recover() error {
	if h.node == nil {
		return errNoCluster()
	}
	if leader := h.node.Members().Leader; leader != "" {
		return errs.New(errs.Conflict, "has_leader", "The cluster has a leader, %s, and can save: there is nothing to recover.", leader)
	}
	if err := cluster.Recover(clusterFolder(h.data)); err != nil {
		return err
	}
	h.anew(errAnew)
	return nil
}
