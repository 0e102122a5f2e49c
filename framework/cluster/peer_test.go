package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestThreeStations(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	c := b.join() // joins through a follower
	for i, m := range []*member{a, b, c} {
		if want := id.Station(fmt.Sprintf("station%d", i+1)); m.me.Station != want {
			t.Errorf("want station ID %s, got %s", want, m.me.Station)
		}
		for _, to := range []*member{a, b, c} {
			if to != m {
				testenv.Until(m.t, "requests are forwarded", func() bool { return m.canForward(to.me.Station) })
			}
		}
		if token, err := m.Token(); token != testToken || err != nil {
			t.Errorf("Token() = %q, %v", token, err)
		}
	}
	testenv.Until(a.t, "there are three voters", func() bool {
		v := a.consensus.voters()
		return v[a.me.VoterID] && v[b.me.VoterID] && v[c.me.VoterID]
	})
	testenv.Until(c.t, "station3 is healthy", func() bool { return c.Health().OK })
	if leader := c.Members().Leader; leader != "station1" {
		t.Errorf("leader = %q, want station1", leader)
	}
	for _, m := range c.Members().Members {
		if !m.Active || !m.Voter || m.Version != "v1" || m.URL != "http://"+string(m.Station) || time.Since(m.Heartbeat) > time.Minute {
			t.Errorf("unexpected member status: %+v", m)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	res, err := a.Forward(ctx, "station2", model.Call{Object: "x", Method: "GET"})
	if err != nil || string(res.Body) != "1h0m0s" {
		t.Errorf("Forward = %+v, %v; want a deadline of one hour", res, err)
	}
	_, err = a.Forward(ctx, "station2", model.Call{Object: "x", Method: "DELETE"})
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Script || e.Code != "mine" || e.Line != 7 || e.Text() != "No." {
		t.Errorf("failing call: got %v, want the script's error", err)
	}

	b.Close()
	testenv.Until(a.t, "station2 is inactive", a.sees("station2", false))
	err = a.ForwardHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), "station2")
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.Kind != errs.Unavailable || e.Code != "home_down" || !strings.Contains(e.Text(), `"station2"`) {
		t.Errorf("request to a dead station: got %v, want home_down", err)
	}
	if !a.canForward("station3") || !c.canForward("station1") {
		t.Error("the remaining stations cannot reach each other")
	}
	b.start()
	testenv.Until(a.t, "station2 is back", func() bool { return a.canForward("station2") && b.canForward("station1") })
}

// TestNewAddresses checks that the cluster reconnects after all addresses have changed, provided that the peers know at least one of
// the new addresses.
func TestNewAddresses(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	c := a.join()
	all := []*member{a, b, c}
	together := func() bool {
		return a.canForward("station2") && a.canForward("station3") &&
			b.canForward("station1") && b.canForward("station3") &&
			c.canForward("station1") && c.canForward("station2")
	}
	testenv.Until(a.t, "all stations are connected", together)
	testenv.Until(a.t, "there are three voters", func() bool { return len(a.consensus.voters()) == 3 })
	for _, m := range all {
		m.Close()
	}
	a.consensus.lead("") // no leader can be elected until the stations find each other
	a.settings.Join = ""
	for _, m := range all {
		m.start()
		b.settings.Join, c.settings.Join = a.port.Addr().String(), a.port.Addr().String()
	}
	testenv.Until(a.t, "all stations are connected again", together)
	a.consensus.lead(b.me.VoterID)
	testenv.Until(a.t, "the registry has the new addresses", func() bool {
		s, _ := a.Registry.Station("station3")
		return s.Address == c.port.Addr().String()
	})
}

// TestBehind checks that a station whose plugin receives no changes reads the registry from its peers.
func TestBehind(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(b.t, "station2 has the registry", func() bool { return len(b.Registry.Stations()) == 2 })
	b.Close()
	b.settings.Advertise = ""
	b.start()
	b.plugin.behind.Store(true)
	text := []byte("function GET() end")
	sum := sha256.Sum256(text)
	v := storage.Version{Hash: hex.EncodeToString(sum[:]), Text: text}
	_, err := a.Registry.Publish(t.Context(), registry.Edit{Object: "x", Path: "x.lua", Version: v})
	if err != nil {
		t.Fatal(err)
	}
	testenv.Until(b.t, "station2 has the change", func() bool {
		s, known := b.Registry.Source("x")
		return known && s.Version.Number == 1
	})
	if _, err := b.Registry.Publish(t.Context(), registry.Edit{Object: "y", Path: "y.lua", Version: v}); err != nil {
		t.Errorf("Publish on the lagging station: %v", err)
	}
}

func TestNoLeader(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(b.t, "station2 is healthy", func() bool { return b.Health().OK && a.canForward("station2") })
	a.consensus.lead("")
	err := b.Registry.Sync(t.Context())
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Unavailable || e.Code != "no_leader" {
		t.Errorf("Sync without a leader: got %v, want no_leader", err)
	}
	if b.Health().OK || !a.canForward("station2") || !b.canForward("station1") {
		t.Errorf("without a leader: health = %+v, want a problem while requests are still forwarded", b.Health())
	}
	a.consensus.lead(a.me.VoterID)
	a.consensus.stuck.Store(true)
	for _, m := range []*member{a, b} {
		if err := m.Registry.Sync(t.Context()); !errs.Is(err, errs.Unknown) {
			t.Errorf("change that the leader did not commit: got %v, want Unknown", err)
		}
	}
	a.consensus.stuck.Store(false)
	a.consensus.lead("")
	time.AfterFunc(time.Second, func() { a.consensus.lead(a.me.VoterID) })
	if err := b.Registry.Sync(t.Context()); err != nil {
		t.Errorf("Sync did not wait for the next leader: %v", err)
	}
}

// TestClockSkew checks that a station whose clock is off by more than a minute is assigned no new objects.
func TestClockSkew(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	c := a.join()
	testenv.Until(a.t, "all stations accept objects", func() bool {
		return a.acceptsObjects("station2") && a.acceptsObjects("station3") && c.Health().OK
	})
	c.skew.Store(int64(time.Hour))
	testenv.Until(a.t, "station3 accepts no objects", func() bool { return !a.acceptsObjects("station3") && !c.acceptsObjects("station3") })
	if !a.acceptsObjects("station1") || !b.acceptsObjects("station2") ||
		!a.Health().OK || c.Health().OK || !strings.Contains(c.Health().Problem, "clock") {
		t.Errorf("health of station1 = %+v, of station3 = %+v; want a clock problem on station3 only", a.Health(), c.Health())
	}
}

// TestMissedVersions checks that a station that has missed versions of an object fetches them from a peer.
func TestMissedVersions(t *testing.T) {
	one := bootstrap(t)
	two := one.join()
	testenv.Until(two.t, "the stations are connected", two.reaches("station1"))
	got, err := two.Versions(t.Context(), "a", 3, 7)
	if err != nil || len(got) != 2 || got[0].Number != 4 || got[0].Author != "station1" || got[1].Number != 6 {
		t.Errorf("got %v, %v", got, err)
	}
	one.stop()
	testenv.Until(two.t, "no peer responds", func() bool {
		_, err := two.Versions(t.Context(), "a", 3, 7)
		return errs.Is(err, errs.Unavailable)
	})
}
