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
	a := bootstrap(t)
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
		e, ok := errors.AsType[*errs.Error](err)
		if !ok || e.Kind != c.kind || e.Code != c.code || !strings.Contains(e.Text(), "station cluster token") {
			t.Errorf("token %q: unexpected error %v", c.token, err)
		}
		if i, err := Load(folder); i != nil || err != nil {
			t.Errorf("a rejected station has an identity: %+v, %v", i, err)
		}
	}
	if n := len(a.Registry.Stations()); n != 1 {
		t.Errorf("got %d stations, want 1", n)
	}
}

// TestRejectedJoinsDoNotFloodTheLog checks that a client without the token cannot fill the disk.
func TestRejectedJoinsDoNotFloodTheLog(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	settings := local(a.port.Addr().String())
	settings.Token = "another token, as long"
	const attempts = 30
	for range attempts {
		if _, err := requestJoin(t.Context(), a.certificate, settings, joinRequest{}); !errs.Is(err, errs.Forbidden) {
			t.Fatalf("got %v, want Forbidden", err)
		}
	}
	a.logged.mu.Lock()
	defer a.logged.mu.Unlock()
	if n := strings.Count(a.logged.b.String(), "rejected a join request"); n == 0 || n == attempts {
		t.Errorf("%d attempts caused %d log entries", attempts, n)
	}
}

// TestRejoinAfterRemoval checks that a request that races with its station's removal adds no station. That station would have no key, and
// would match any client whose key is not an Ed25519 key.
func TestRejoinAfterRemoval(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	_, err := a.handleRejoin(t.Context(), "station2", joinRequest{Format: registry.Format, Address: "127.0.0.1:1"})
	if _, member, _ := a.Registry.StationByKey(nil); member || !errs.Is(err, errs.Forbidden) {
		t.Errorf("got %v, want Forbidden; a client without a key is a member: %v", err, member)
	}
}

// TestLongStationID checks that a station whose ID is too long can neither create nor join a cluster.
func TestLongStationID(t *testing.T) {
	long, folder := id.Station(strings.Repeat("s", maxIDBytes+1)), filepath.Join(t.TempDir(), "cluster")
	_, founded := Bootstrap(t.Context(), folder, long, local(""))
	_, joined := Join(t.Context(), folder, long, "v1", local("127.0.0.1:1"), logger(t))
	for _, err := range []error{founded, joined} {
		if !errs.Is(err, errs.Invalid) || errs.From(err).Code != "bad_station_id" {
			t.Errorf("got %v, want bad_station_id", err)
		}
	}
}

// TestPortInUse checks that a station stays standalone if its cluster port is in use. Otherwise the station would become a member
// that cannot start.
func TestPortInUse(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	at, folder := a.port.Addr().String(), filepath.Join(t.TempDir(), "cluster")
	_, founded := Bootstrap(t.Context(), folder, "station2", Settings{Listen: at, Token: testToken})
	_, joined := Join(t.Context(), folder, "station2", "test", Settings{Listen: at, Join: at, Token: testToken}, logger(t))
	for _, err := range []error{founded, joined} {
		if !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "--cluster-listen") {
			t.Errorf("got %v, want a Conflict that mentions --cluster-listen", err)
		}
	}
	if i, err := Load(folder); i != nil || err != nil || len(a.Registry.Stations()) != 1 {
		t.Errorf("the station became a member: %+v, %v", i, err)
	}
}

// TestConcurrentJoins checks that stations that join concurrently get distinct IDs, although they all request the default ID.
func TestConcurrentJoins(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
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
		t.Errorf("stations = %v, want 5 distinct IDs", names)
	}
}

// TestKeys checks that connections with unknown or removed keys are rejected, and that the error states the reason.
func TestKeys(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(a.t, "requests are forwarded", func() bool { return a.canForward("station2") && b.canForward("station1") })

	_, key, _ := ed25519.GenerateKey(nil)
	unknown, err := certificate(key, "v1")
	if err != nil {
		t.Fatal(err)
	}
	at := a.port.Addr().String()
	for _, protocol := range []string{protoForward, protoRPC, protoStream, a.me.raftProtocol(a.me.VoterID)} {
		if _, err := dial(t.Context(), unknown, at, protocol, nil); !errors.Is(err, errUnknown) {
			t.Errorf("dial %s with an unknown key: got %v, want errUnknown", protocol, err)
		}
		conn, err := dial(t.Context(), b.certificate, at, protocol, nil)
		if err != nil {
			t.Errorf("dial %s with a member's key: %v", protocol, err)
			continue
		}
		_ = conn.Close()
	}
	if _, err := dial(t.Context(), b.certificate, at, "votes/2/"+a.me.VoterID, nil); err == nil {
		t.Error("a Raft connection from another generation was accepted")
	}
	if _, err := dial(t.Context(), b.certificate, at, protoRPC, b.key); err == nil {
		t.Error("dial accepted a peer with the wrong key")
	}

	if err := a.remove("station1"); !errs.Is(err, errs.Conflict) {
		t.Errorf("removing itself: got %v, want Conflict", err)
	}
	if err := a.remove("station9"); !errs.Is(err, errs.NotFound) {
		t.Errorf("removing an unknown station: got %v, want NotFound", err)
	}
	if err := a.remove("station2"); err != nil {
		t.Fatal(err)
	}
	testenv.Until(b.t, "its connections are closed", func() bool { return !b.canForward("station1") && !a.canForward("station2") })
	if _, err := dial(t.Context(), b.certificate, at, protoRPC, nil); !errors.Is(err, errRemoved) {
		t.Errorf("dial from a removed station: got %v, want errRemoved", err)
	}
	testenv.Until(a.t, "its voter ID is gone", func() bool { return len(a.consensus.voters()) == 1 })
	s := b.settings
	_, err = requestJoin(t.Context(), b.certificate, s, joinRequest{RequestedID: "station2", Format: registry.Format})
	if !errs.Is(err, errs.Forbidden) || errs.From(err).Code != registry.CodeRemoved {
		t.Errorf("join from a removed station: got %v, want station_removed", err)
	}
}

// TestRemoved checks that a removed station logs what the operator should do, even if it was down during the removal.
func TestRemoved(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	runs, down := a.join(), a.join()
	for _, m := range []*member{runs, down} {
		testenv.Until(a.t, "the station is connected", func() bool { return m.canForward("station1") && a.canForward(m.me.Station) })
		m.plugin.behind.Store(true) // the station learns of the removal only from rejected connections
	}
	down.Close()
	for _, m := range []*member{down, runs} { // in the other order, the cluster could lose its majority
		if err := a.remove(m.me.Station); err != nil {
			t.Fatal(err)
		}
	}
	down.start()
	for _, m := range []*member{runs, down} {
		testenv.Until(m.t, "the removal is logged", func() bool {
			return m.logged.has("delete its cluster folder if you want it to join again")
		})
		if !m.Removed() {
			t.Errorf("%s does not know that it was removed", m.me.Station)
		}
		for _, up := range []*member{a, runs} { // the third station really was down
			if m.logged.has(`"peer is not responding" station=` + string(up.me.Station)) {
				t.Errorf("%s reports %s as down", m.me.Station, up.me.Station)
			}
		}
	}
}

func TestRecover(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(b.t, "station2 is a member", func() bool { return b.Health().OK && len(a.consensus.voters()) == 2 })
	a.Close()
	a.consensus.lead("")
	b.Close()
	if err := Recover(b.folder); err != nil {
		t.Fatal(err)
	}
	b.consensus = b.consensus.clone(t)
	b.start()
	if !b.Health().OK {
		t.Errorf("the recovered station is not healthy: %+v", b.Health())
	}
	c := b.join()
	testenv.Until(b.t, "another station has joined", func() bool { return c.canForward("station2") && b.canForward(c.me.Station) })

	a.settings.Join = b.port.Addr().String()
	a.start() // the station still considers itself the only voter
	a.consensus.lead(a.me.VoterID)
	select {
	case <-a.RestartNeeded():
	case <-time.After(testenv.Patience):
		t.Fatal("the old station did not rejoin")
	}
	voterID := a.me.VoterID
	a.Close()
	a.consensus = b.consensus
	a.start()
	if a.me.VoterID == voterID || a.me.Station != "station1" || a.me.Generation != b.me.Generation {
		t.Errorf("identity after rejoining = %+v", a.me)
	}
	testenv.Until(b.t, "station1 is a member again",
		func() bool {
			return a.canForward("station2") && b.canForward("station1") && len(b.consensus.voters()) == 3
		})
}

// TestRecoverBehindCache checks a recovery in which the station's plugin lacks changes that its registry cache has received from peers.
func TestRecoverBehindCache(t *testing.T) {
	t.Parallel()
	edit := func(base uint64, text string) registry.Edit {
		v := storage.Version{Hash: storage.Hash([]byte(text)), Text: []byte(text)}
		return registry.Edit{Object: "shop", Path: "shop.lua", Base: base, Version: v}
	}
	a := bootstrap(t)
	b := a.join()
	testenv.Until(b.t, "station2 is a member", func() bool { return b.Health().OK && len(a.consensus.voters()) == 2 })
	lagging := a.consensus.clone(t)
	b.plugin.behind.Store(true)
	if _, err := a.Registry.Publish(t.Context(), edit(0, "-- one")); err != nil {
		t.Fatal(err)
	}
	testenv.Until(b.t, "it has the version from the other station", func() bool { _, known := b.Registry.Source("shop"); return known })
	b.texts.Store("shop1", []byte("-- one"))
	a.Close()
	a.consensus.lead("")
	b.Close()
	if err := Recover(b.folder); err != nil {
		t.Fatal(err)
	}
	b.consensus = lagging
	b.start()
	c := b.join()
	testenv.Until(c.t, "the new station has the version", func() bool { s, _ := c.Registry.Source("shop"); return s.Version.Number == 1 })
	if done, err := b.Registry.Publish(t.Context(), edit(1, "-- two")); err != nil || done.Version.Number != 2 {
		t.Errorf("Publish after the recovery = version %d, %v; want version 2", done.Version.Number, err)
	}
	testenv.Until(b.t, "the new station has a voter ID", func() bool { return len(b.consensus.voters()) >= 2 })
}

// TestLostVoterID checks that a station that has lost its plugin's data does not vote under its old voter ID.
func TestLostVoterID(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(b.t, "station2 is a member", func() bool { return len(a.consensus.voters()) == 2 })
	b.Close()
	voterID := b.me.VoterID
	if err := os.RemoveAll(b.me.PluginFolder(b.folder)); err != nil {
		t.Fatal(err)
	}
	b.start()
	if b.plugin.voterID() != "" {
		t.Error("Raft was opened with the old voter ID")
	}
	<-b.RestartNeeded()
	b.Close()
	b.start()
	testenv.Until(b.t, "it has a new voter ID", func() bool {
		votes := a.consensus.voters()
		_, old := votes[voterID]
		_, now := votes[b.me.VoterID]
		return now && !old && b.me.Station == "station2" && b.canForward("station1")
	})
}
