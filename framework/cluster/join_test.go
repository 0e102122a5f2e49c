package cluster

import (
	"crypto/ed25519"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestJoinIsRefused(t *testing.T) {
	t.Parallel()
	a := found(t)
	at := a.port.Addr().String()
	for _, c := range []struct {
		token, code string
		kind        errs.Kind
	}{
		{"", "token_required", errs.Invalid},
		{"another token, as long", "bad_token", errs.Forbidden},
	} {
		folder := filepath.Join(t.TempDir(), "cluster")
		settings := local(at)
		settings.Token = c.token
		_, err := Join(t.Context(), folder, "station1", "v1", settings, logger(t))
		if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != c.kind || e.Code != c.code || !strings.Contains(e.Text(), "station cluster token") {
			t.Errorf("the token %q gives %v", c.token, err)
		}
		if i, err := Load(folder); i != nil || err != nil {
			t.Errorf("a station that was refused has an identity: %+v, %v", i, err)
		}
	}
	if n := len(a.Registry.Stations()); n != 1 {
		t.Errorf("there are %d stations", n)
	}
}

// TestLongStationID: neither does a station found a cluster with an id that is too long, nor join one.
func TestLongStationID(t *testing.T) {
	long, folder := id.Station(strings.Repeat("s", maxIDBytes+1)), filepath.Join(t.TempDir(), "cluster")
	_, founded := Bootstrap(t.Context(), folder, long, local(""))
	_, joined := Join(t.Context(), folder, long, "v1", local("127.0.0.1:1"), logger(t))
	for _, err := range []error{founded, joined} {
		if !errs.Is(err, errs.Invalid) || errs.From(err).Code != "bad_station_id" {
			t.Errorf("%v", err)
		}
	}
}

// TestPortIsTaken: a station whose port is taken stays what it was. As a member it could not start, and the others
// would miss it.
func TestPortIsTaken(t *testing.T) {
	t.Parallel()
	a := found(t)
	at, folder := a.port.Addr().String(), filepath.Join(t.TempDir(), "cluster")
	_, founded := Bootstrap(t.Context(), folder, "station2", Settings{Listen: at, Token: testToken})
	_, joined := Join(t.Context(), folder, "station2", "test", Settings{Listen: at, Join: at, Token: testToken}, logger(t))
	for _, err := range []error{founded, joined} {
		if !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "--cluster-listen") {
			t.Errorf("%v", err)
		}
	}
	if i, err := Load(folder); i != nil || err != nil || len(a.Registry.Stations()) != 1 {
		t.Errorf("the station is a member: %+v, %v", i, err)
	}
}

// TestTwoJoinAtOnce: all are called station1 by default.
func TestTwoJoinAtOnce(t *testing.T) {
	t.Parallel()
	a := found(t)
	joined := make(chan id.Station, 4)
	for range cap(joined) {
		go func() {
			i, err := Join(t.Context(), filepath.Join(t.TempDir(), "cluster"), "station1", "v1", local(a.port.Addr().String()), logger(t))
			if err != nil {
				t.Error(err)
				i = &Identity{}
			}
			joined <- i.Station
		}()
	}
	names := map[id.Station]bool{"station1": true}
	for range cap(joined) {
		names[<-joined] = true
	}
	if len(names) != 5 || len(a.Registry.Stations()) != 5 {
		t.Errorf("the stations are %v", names)
	}
}

// TestKeys: an unknown key and one that was removed get no connection, and learn why.
func TestKeys(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	a.until("requests are passed on", func() bool { return a.passes("station2") && b.passes("station1") })

	_, key, _ := ed25519.GenerateKey(nil)
	unknown, err := certificate(key, "v1")
	if err != nil {
		t.Fatal(err)
	}
	at := a.port.Addr().String()
	for _, protocol := range []string{protoForward, protoRPC, protoStream, a.me.raftProtocol(a.me.VoterID)} {
		if _, err := dial(t.Context(), unknown, at, protocol, nil); !errors.Is(err, errUnknown) {
			t.Errorf("an unknown key that connects for %s gets %v", protocol, err)
		}
		conn, err := dial(t.Context(), b.certificate, at, protocol, nil)
		if err != nil {
			t.Errorf("a member gets no connection for %s: %v", protocol, err)
			continue
		}
		_ = conn.Close()
	}
	if _, err := dial(t.Context(), b.certificate, at, "votes/2/"+a.me.VoterID, nil); err == nil {
		t.Error("a station of another generation takes part in Raft")
	}
	if _, err := dial(t.Context(), b.certificate, at, protoRPC, b.key); err == nil {
		t.Error("a station answers for another one")
	}

	if err := a.Remove(t.Context(), "station1"); !errs.Is(err, errs.Conflict) {
		t.Errorf("a station that removes itself gets %v", err)
	}
	if err := a.Remove(t.Context(), "station9"); !errs.Is(err, errs.NotFound) {
		t.Errorf("removing an unknown station gives %v", err)
	}
	if err := a.Remove(t.Context(), "station2"); err != nil {
		t.Fatal(err)
	}
	b.until("its connections are closed", func() bool { return !b.passes("station1") && !a.passes("station2") })
	if _, err := dial(t.Context(), b.certificate, at, protoRPC, nil); !errors.Is(err, errRemoved) {
		t.Errorf("a removed station that connects gets %v", err)
	}
	a.until("its voter ID is gone", func() bool { return len(a.ballot.voters()) == 1 })
	s := b.settings
	if _, err := requestJoin(t.Context(), b.certificate, s, joinRequest{RequestedID: "station2", Format: registry.Format}); !errs.Is(err, errs.Forbidden) || errs.From(err).Code != registry.CodeRemoved {
		t.Errorf("a removed station that joins gets %v", err)
	}
}

// TestRemoved: a station that is removed says so in its log, once, and what to do. So it does if it was down meanwhile.
func TestRemoved(t *testing.T) {
	t.Parallel()
	a := found(t)
	runs, down := a.join(), a.join()
	for _, m := range []*member{runs, down} {
		a.until("it takes part", func() bool { return m.passes("station1") && a.passes(m.me.Station) })
		m.plugin.behind.Store(true) // it hears it from nobody but those who turn it away
	}
	down.Close()
	for _, m := range []*member{runs, down} {
		if err := a.Remove(t.Context(), m.me.Station); err != nil {
			t.Fatal(err)
		}
	}
	down.start()
	for _, m := range []*member{runs, down} {
		m.until("it says so", func() bool { return m.logged.has("remove its folder of the cluster") })
		if !m.Removed() || m.logged.has("a station of the cluster does not answer") {
			t.Errorf("%s does not know it, or blames others", m.me.Station)
		}
	}
}

func TestRecover(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	b.until("it takes part", func() bool { return b.Health().OK && len(a.ballot.voters()) == 2 })
	a.Close()
	a.ballot.lead("")
	b.Close()
	if err := Recover(b.folder); err != nil {
		t.Fatal(err)
	}
	b.ballot = b.ballot.copied(t)
	b.start()
	if !b.Health().OK {
		t.Errorf("a station that was recovered does not lead: %+v", b.Health())
	}
	c := b.join()
	b.until("another one joins", func() bool { return c.passes("station2") && b.passes(c.me.Station) })

	a.settings.Join = b.port.Addr().String()
	a.start() // it is back, and votes for itself
	a.ballot.lead(a.me.VoterID)
	select {
	case <-a.RestartNeeded():
	case <-time.After(testenv.Patience):
		t.Fatal("it does not join again")
	}
	voterID := a.me.VoterID
	a.Close()
	a.ballot = b.ballot
	a.start()
	if a.me.VoterID == voterID || a.me.Station != "station1" || a.me.Generation != b.me.Generation {
		t.Errorf("it is %+v now", a.me)
	}
	b.until("it takes part again", func() bool { return a.passes("station2") && b.passes("station1") && len(b.ballot.voters()) == 3 })
}

// TestRecoverBehindCache: the plugin of the station that is recovered has not heard all that the station knows from others.
func TestRecoverBehindCache(t *testing.T) {
	t.Parallel()
	edit := func(base uint64, text string) registry.Edit {
		return registry.Edit{Object: "shop", Path: "shop.lua", Base: base, Version: storage.Version{Hash: storage.Hash([]byte(text)), Text: []byte(text)}}
	}
	a := found(t)
	b := a.join()
	b.until("it takes part", func() bool { return b.Health().OK && len(a.ballot.voters()) == 2 })
	lagging := a.ballot.copied(t)
	b.plugin.behind.Store(true)
	if _, err := a.Registry.Publish(t.Context(), edit(0, "-- one")); err != nil {
		t.Fatal(err)
	}
	b.until("it has the version from the other station", func() bool { _, known := b.Registry.Source("shop"); return known })
	b.texts.Store("shop1", []byte("-- one"))
	a.Close()
	a.ballot.lead("")
	b.Close()
	if err := Recover(b.folder); err != nil {
		t.Fatal(err)
	}
	b.ballot = lagging
	b.start()
	c := b.join()
	c.until("the new station has the version", func() bool { s, _ := c.Registry.Source("shop"); return s.Version.Number == 1 })
	if done, err := b.Registry.Publish(t.Context(), edit(1, "-- two")); err != nil || done.Version.Number != 2 {
		t.Errorf("a save after the recovery gives version %d, %v", done.Version.Number, err)
	}
	b.until("the new station has a voter ID", func() bool { return len(b.ballot.voters()) >= 2 })
}

// TestLostVoterID: a station that has lost what its plugin stored must not vote as before.
func TestLostVoterID(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	b.until("it takes part", func() bool { return len(a.ballot.voters()) == 2 })
	b.Close()
	voterID := b.me.VoterID
	if err := os.RemoveAll(b.me.PluginFolder(b.folder)); err != nil {
		t.Fatal(err)
	}
	b.start()
	if b.plugin.voterID() != "" {
		t.Error("it votes with what it has forgotten")
	}
	<-b.RestartNeeded()
	b.Close()
	b.start()
	b.until("it has a new voter ID", func() bool {
		votes := a.ballot.voters()
		_, old := votes[voterID]
		_, now := votes[b.me.VoterID]
		return now && !old && b.me.Station == "station2" && b.passes("station1")
	})
}
