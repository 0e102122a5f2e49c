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
)

func TestThreeStations(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	c := b.join() // through one that does not lead
	for i, m := range []*member{a, b, c} {
		if want := id.Station(fmt.Sprintf("station%d", i+1)); m.me.Station != want {
			t.Errorf("%s is called %s", want, m.me.Station)
		}
		for _, to := range []*member{a, b, c} {
			if to != m {
				m.until("requests are passed on", func() bool { return m.passes(to.me.Station) })
			}
		}
		if token, err := m.Token(); token != testToken || err != nil {
			t.Errorf("the token is %q, %v", token, err)
		}
	}
	a.until("three vote", func() bool { v := a.ballot.voters(); return v[a.me.VoterID] && v[b.me.VoterID] && v[c.me.VoterID] })
	c.until("it is well", func() bool { return c.Health().OK })
	if leader := c.Members().Leader; leader != "station1" {
		t.Errorf("the leader is %q", leader)
	}
	for _, m := range c.Members().Members {
		if !m.Active || !m.Voter || m.Version != "v1" || m.URL != "http://"+string(m.Station) || time.Since(m.Heartbeat) > time.Minute {
			t.Errorf("%+v", m)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	res, err := a.Forward(ctx, "station2", model.Call{Object: "x", Method: "GET"})
	if err != nil || string(res.Body) != "1h0m0s" {
		t.Errorf("a call gives %+v, %v", res, err)
	}
	_, err = a.Forward(ctx, "station2", model.Call{Object: "x", Method: "DELETE"})
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Script || e.Code != "mine" || e.Line != 7 || e.Text() != "No." {
		t.Errorf("a call that fails gives %v", err)
	}

	b.Close()
	a.until("a dead station is noticed", a.sees("station2", false))
	err = a.ForwardHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), "station2")
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Unavailable || e.Code != "home_down" || !strings.Contains(e.Text(), `"station2"`) {
		t.Errorf("a request to a dead station gives %v", err)
	}
	if !a.passes("station3") || !c.passes("station1") {
		t.Error("the others do not go on")
	}
	b.start()
	a.until("it is back", func() bool { return a.passes("station2") && b.passes("station1") })
}

// TestNewAddresses: all stations come back elsewhere, and one place is known to the others.
func TestNewAddresses(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	c := a.join()
	all := []*member{a, b, c}
	together := func() bool {
		return a.passes("station2") && a.passes("station3") && b.passes("station1") && b.passes("station3") && c.passes("station1") && c.passes("station2")
	}
	a.until("all reach each other", together)
	a.until("three vote", func() bool { return len(a.ballot.voters()) == 3 })
	for _, m := range all {
		m.Close()
	}
	a.ballot.lead("") // there will be none before they find each other
	a.settings.Join = ""
	for _, m := range all {
		m.start()
		b.settings.Join, c.settings.Join = a.port.Addr().String(), a.port.Addr().String()
	}
	a.until("all reach each other again", together)
	a.ballot.lead(b.me.VoterID)
	a.until("the registry has the new addresses", func() bool {
		s, _ := a.Registry.Station("station3")
		return s.Address == c.port.Addr().String()
	})
}

// TestBehind: a station whose plugin hears nothing reads the registry of the others.
func TestBehind(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	b.until("it has the registry", func() bool { return len(b.Registry.Stations()) == 2 })
	b.Close()
	b.settings.Advertise = ""
	b.start()
	b.plugin.behind.Store(true)
	text := []byte("function GET() end")
	sum := sha256.Sum256(text)
	_, err := a.Registry.Publish(t.Context(), registry.Edit{Object: "x", Path: "x.lua", Version: storage.Version{Hash: hex.EncodeToString(sum[:]), Text: text}})
	if err != nil {
		t.Fatal(err)
	}
	b.until("it reads the others' registry", func() bool {
		s, known := b.Registry.Source("x")
		return known && s.Version.Number == 1
	})
	if _, err := b.Registry.Publish(t.Context(), registry.Edit{Object: "y", Path: "y.lua", Version: storage.Version{Hash: hex.EncodeToString(sum[:]), Text: text}}); err != nil {
		t.Errorf("a station that follows through others cannot change the registry: %v", err)
	}
}

func TestNoLeader(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	b.until("it is well", func() bool { return b.Health().OK && a.passes("station2") })
	a.ballot.lead("")
	err := b.Registry.Sync(t.Context())
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Unavailable || e.Code != "no_leader" {
		t.Errorf("a change without a leader gives %v", err)
	}
	if b.Health().OK || !a.passes("station2") || !b.passes("station1") {
		t.Errorf("without a leader: %+v", b.Health())
	}
	a.ballot.lead(a.me.VoterID)
	a.ballot.stuck.Store(true)
	for _, m := range []*member{a, b} {
		if err := m.Registry.Sync(t.Context()); !errs.Is(err, errs.Unknown) {
			t.Errorf("a change that the leader has taken and not decided gives %v", err)
		}
	}
	a.ballot.stuck.Store(false)
	a.ballot.lead("")
	time.AfterFunc(time.Second, func() { a.ballot.lead(a.me.VoterID) })
	if err := b.Registry.Sync(t.Context()); err != nil {
		t.Errorf("a change does not wait for the next leader: %v", err)
	}
}

// TestClock: a clock that is off by a minute costs a station new objects.
func TestClock(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	c := a.join()
	a.until("all answer", func() bool {
		return a.acceptsObjects("station2") && a.acceptsObjects("station3") && c.Health().OK
	})
	c.skew.Store(int64(time.Hour))
	a.until("it gets no objects", func() bool { return !a.acceptsObjects("station3") && !c.acceptsObjects("station3") })
	if !a.acceptsObjects("station1") || !b.acceptsObjects("station2") || !a.Health().OK || c.Health().OK || !strings.Contains(c.Health().Problem, "clock") {
		t.Errorf("%+v, %+v", a.Health(), c.Health())
	}
}

// A station that has missed versions of an object gets them from another one.
func TestMissedVersions(t *testing.T) {
	one := found(t)
	two := one.join()
	two.until("it reaches the first", two.reaches("station1"))
	got, err := two.Versions(t.Context(), "a", 3, 7)
	if err != nil || len(got) != 2 || got[0].Number != 4 || got[0].Author != "station1" || got[1].Number != 6 {
		t.Errorf("got %v, %v", got, err)
	}
	one.stop()
	two.until("nobody answers", func() bool { _, err := two.Versions(t.Context(), "a", 3, 7); return errs.Is(err, errs.Unavailable) })
}
