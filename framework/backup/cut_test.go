package backup

import (
	"log/slog"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// cutRig is a cluster in which "here" writes backups and "peer" delivers messages.
type cutRig struct {
	membership.Cluster
	t          *testing.T
	here, peer *Manager
	endpoints  map[id.Station]*rpc.Endpoint // the stations that respond
	active     []id.Station
	home       id.Station // of all objects
	saved      []id.Object
}

func (r *cutRig) ActivePeers() []id.Station      { return slices.Clone(r.active) }
func (r *cutRig) Elsewhere(id.Object) id.Station { return r.home }

func (r *cutRig) start(station id.Station) *Manager {
	r.endpoints[station] = rpc.New(station, func(w http.ResponseWriter, request *http.Request, to id.Station) error {
		if r.endpoints[to] == nil {
			return errs.New(errs.Unavailable, "", "The station is down.")
		}
		r.endpoints[to].Serve(w, request, station)
		return nil
	})
	return New(Options{
		Station: station, Log: slog.New(slog.DiscardHandler), Sources: &sources.Manager{}, Cluster: r, RPC: r.endpoints[station],
	})
}

func withCutRig(t *testing.T, name string, test func(r *cutRig)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := &cutRig{t: t, endpoints: map[id.Station]*rpc.Endpoint{}, active: []id.Station{"peer"}}
			r.here, r.peer = r.start("here"), r.start("peer")
			test(r)
		})
	})
}

// begin starts a backup of the scripts a, b and c, and the turn of a.
func (r *cutRig) begin(only instance.Selector) *cut {
	c := r.here.beginCut(r.t.Context(), only, nil)
	c.startTurn([]id.Object{"a", "b", "c"})
	return c
}

func (r *cutRig) visit(c *cut, object id.Object) {
	_ = c.visit(object, func(object id.Object) error { // fails only if this function does
		r.saved = append(r.saved, object)
		return nil
	})
}

// send starts a step of a delivery, and returns a function that checks whether it is still waiting.
func (r *cutRig) send(from, to id.Object) (wantHeld func(bool)) {
	passed := make(chan error, 1)
	go func() { passed <- r.peer.AwaitCuts(r.t.Context(), from, to) }()
	synctest.Wait()
	return func(want bool) {
		r.t.Helper()
		synctest.Wait()
		if held := len(passed) == 0; held != want {
			r.t.Errorf("from %s to %s: got held = %v, want %v", from, to, held, want)
		}
	}
}

func (r *cutRig) end(c *cut, wantConsistent bool) {
	r.t.Helper()
	if got := c.end(r.t.Context()); got != wantConsistent {
		r.t.Errorf("got consistent = %v, want %v", got, wantConsistent)
	}
}

func TestCutHoldsMessages(t *testing.T) {
	withCutRig(t, "whole", func(r *cutRig) {
		c := r.begin("")
		r.visit(c, "a:1")
		r.send("b", "a:1")(false) // the backup will find b's side
		r.send("a:2", "a:1")(false)
		toC, unlisted, fromNew := r.send("a:1", "c"), r.send("a:new", "b:1"), r.send("new", "b:1")
		toC(true)
		unlisted(true)
		fromNew(true)
		r.visit(c, "a")
		toC(false)
		unlisted(false)
		c.startTurn([]id.Object{"b", "c"})
		toNew, fromEarly := r.send("a", "a:new"), r.send("c", "b:2")
		fromEarly(true)
		r.visit(c, "b:1")
		toNew(false)
		if want := []id.Object{"a:1", "c", "b:1", "a", "b:2"}; !slices.Equal(r.saved, want) {
			r.t.Errorf("saved %v, want %v", r.saved, want)
		}
		last := r.send("a", "b")
		r.end(c, true)
		last(false)
	})
	withCutRig(t, "selections", func(r *cutRig) {
		single, prefix := r.begin("a"), r.begin("a:*")
		r.send("a", "b")(false)
		r.send("a:1", "b")(false)
		r.send("new", "a:1")(false)
		r.send("a:1", "a:2")(true)
		r.end(prefix, true)
		r.end(single, true)
	})
	withCutRig(t, "two backups", func(r *cutRig) {
		first, second := r.begin(""), r.begin("")
		wantHeld := r.send("a", "c")
		r.visit(first, "a")
		wantHeld(true)
		r.visit(second, "a")
		synctest.Wait()
		r.visit(first, "a") // in case the step asked the second backup first
		wantHeld(false)
		r.end(first, true)
		r.end(second, true)
	})
}

func TestCutGivesUp(t *testing.T) {
	withCutRig(t, "the backup stalls", func(r *cutRig) {
		c := r.begin("")
		wantHeld := r.send("a", "b")
		time.Sleep(maxHold + time.Second)
		wantHeld(false)
		r.send("a", "c")(false)
		r.end(c, false)
	})
	withCutRig(t, "the backup's station restarts", func(r *cutRig) {
		r.begin("")
		r.start("here")
		r.send("a", "b")(false)
	})
	for name, event := range map[string]func(r *cutRig){
		"a peer restarts": func(r *cutRig) { r.start("peer") },
		"a peer fails":    func(r *cutRig) { r.active, r.endpoints["peer"] = nil, nil },
		"a station joins": func(r *cutRig) { r.active = append(r.active, r.start("third").Station) },
		"a home is down":  func(r *cutRig) { r.home = "third" },
	} {
		withCutRig(t, name, func(r *cutRig) {
			c := r.begin("")
			event(r)
			r.visit(c, "a")
			r.end(c, false)
		})
	}
}
