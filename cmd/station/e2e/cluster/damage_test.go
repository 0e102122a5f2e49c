//go:build slow || soak

package cluster_test

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// damageTotal damages the line that holds the number of orders.
func (s shop) damageTotal(m *stationtest.Member) {
	s.whileStopped(m, "state/shop/state.tsv", damageTotalIn)
}

func damageTotalIn(path string) error { return replaceIn(path, "\ntotal\t", "\ntotaL\t") }

func replaceIn(path, old, replacement string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, bytes.ReplaceAll(text, []byte(old), []byte(replacement)), 0o600)
}

// TestLossTravels replaces a station whose disk has damaged a line and lost a file.
func TestLossTravels(t *testing.T) {
	t.Parallel()
	s := newShop(t, 1)
	old := s.Members[0]
	s.upload(old, "logo", 10)
	s.run(old, "station backup create --to before.tar")
	s.whileStopped(old, "files/shop/logo", os.Remove)
	s.damageTotal(old)
	fresh := s.Add(t)
	s.run(fresh, "station cluster remove station1")
	old.Kill()
	s.whileStopped(fresh, "", func(string) error { return nil })
	s.await(fresh, "POST", "/objects/shop?who=cy", "", `"state_lost"`)
	s.await(fresh, "GET", "/health/summary", "", "Data of shop was lost on station2: it was copied from station1")
	s.run(fresh, "station restore shop --from before.tar --yes --discard")
	s.order(fresh, "cy")
	s.await(fresh, "GET", "/objects/shop", "", `"order:3":"cy"`)
	s.awaitNoLoss(fresh)
}

// TestAcceptedLossOfFile checks that a new station catches up without a file whose loss was accepted.
func TestAcceptedLossOfFile(t *testing.T) {
	t.Parallel()
	s := newShop(t, 1)
	old := s.Members[0]
	s.upload(old, "logo", 10)
	s.whileStopped(old, "files/shop/logo", os.Remove)
	testenv.Until(t, "the loss is accepted", func() bool {
		_, err := s.try(old, "! station files get shop logo - && station accept-loss shop --yes")
		return err == nil
	})
	fresh := s.Add(t)
	awaitReady(t, &stationtest.Station{Process: fresh.Process, T: t})
	s.await(fresh, "GET", "/api/objects/shop@station2/state", "", "bob")
	s.awaitNoLoss(fresh)
}

// TestDamageIsRepaired damages the home of an object whose other replica is intact.
func TestDamageIsRepaired(t *testing.T) {
	t.Parallel()
	s := newShop(t, 2)
	first := s.Members[0]
	s.damageTotal(first)
	s.order(first, "cy")
	s.await(first, "GET", "/objects/shop", "", `"order:3":"cy"`)
	s.awaitNoLoss(first)
	s.AwaitEqual(t, "shop")
}

// TestRemoveFindsDamage removes the intact home, while the other replica has damage that no read has found yet.
func TestRemoveFindsDamage(t *testing.T) {
	t.Parallel()
	s := newShop(t, 2)
	other := s.Members[1]
	s.damageTotal(other)
	s.run(other, "station cluster remove station1")
	s.Members[0].Kill()
	s.order(other, "cy")
	s.await(other, "GET", "/objects/shop", "", `"order:3":"cy"`)
}

// TestRemoveFindsUnreadDamage is like TestRemoveFindsDamage, for data that a new home does not read when it opens its script.
func TestRemoveFindsUnreadDamage(t *testing.T) {
	t.Parallel()
	s := newShop(t, 2)
	old, other := s.Members[0], s.Members[1]
	s.upload(old, "logo", 10)
	s.SaveSource(t, old, "branch", "object.instances = { max = 5 }"+ordersScript)
	s.Move(t, "branch", old)
	s.await(old, "POST", "/objects/branch:north?who=ann", "", "204 ")
	s.await(other, "GET", "/api/objects/branch:north@station2/state", "", "ann")
	s.await(other, "GET", "/api/objects/shop@station2/files", "", "logo")
	s.whileStopped(other, "", func(data string) error {
		return errors.Join(damageTotalIn(data+"/state/branch:north/state.tsv"), os.Remove(data+"/files/shop/logo"))
	})
	s.run(other, "station cluster remove station1")
	old.Kill()
	s.run(other, "station files get shop logo - | cmp - logo")
	s.await(other, "GET", "/objects/branch:north", "", `"total":1`)
	s.awaitNoLoss(other)
}

// TestRemoveRepairsVersions removes the home, while the other station has lost one version's source and another version's record.
func TestRemoveRepairsVersions(t *testing.T) {
	t.Parallel()
	s := newShop(t, 2)
	old, other := s.Members[0], s.Members[1]
	s.SaveSource(t, old, "shop", ordersScript+" -- second")
	s.SaveSource(t, old, "shop", ordersScript+" -- third")
	s.AwaitSource(t, "shop", ordersScript+" -- third", 3)
	s.whileStopped(other, "versions/shop", func(dir string) error {
		return errors.Join(os.Remove(dir+"/v1.lua"), replaceIn(dir+"/metadata.tsv", "\n2\t", "\nx\t"))
	})
	s.run(other, "station cluster remove station1")
	if r := s.Request("GET", other, "/health/summary", ""); strings.Contains(r.Body, "was removed") {
		t.Errorf("health still includes the removed station: %s", r.Body)
	}
	old.Kill()
	s.await(other, "GET", "/api/objects/shop/diff?from=1&to=2", "", "-- second")
	s.awaitNoLoss(other)
}

// TestRemoveKeepsDamagedReplica checks that a damaged station stays while it has a file that the other one has lost.
func TestRemoveKeepsDamagedReplica(t *testing.T) {
	t.Parallel()
	s := newShop(t, 2)
	first, leaving := s.Members[0], s.Members[1]
	s.upload(first, "logo", 10)
	s.upload(first, "photo", 10)
	s.await(leaving, "GET", "/api/objects/shop@station2/files", "", "photo")
	s.whileStopped(first, "files/shop", func(dir string) error { return errors.Join(os.Remove(dir+"/logo"), os.Remove(dir+"/photo")) })
	s.whileStopped(leaving, "files/shop/photo", os.Remove)
	s.await(leaving, "GET", "/api/objects/shop@station2/files/photo", "", "damaged")
	testenv.Eventually(t, "the removal is refused", func() error {
		out, err := s.try(first, "station cluster remove station2")
		if err == nil {
			t.Fatal("the only copy of the logo was removed")
		}
		if !strings.Contains(out, "station cluster move shop station2") { // the cluster may not have a leader yet
			return errors.New(out)
		}
		return nil
	})
	s.Move(t, "shop", leaving)
	s.run(first, "station files get shop logo - | cmp - logo")
}

// TestRemoveKeepsUnknownLoss checks that a loss that names no object does not leave the cluster with its station.
func TestRemoveKeepsUnknownLoss(t *testing.T) {
	t.Parallel()
	s := newShop(t, 2)
	first, other := s.Members[0], s.Members[1]
	s.whileStopped(other, "cluster/replicas.json", func(path string) error { return os.WriteFile(path, []byte("{"), 0o600) })
	s.AwaitSeen(t)
	if out, err := s.try(first, "station cluster remove station2"); err == nil || !strings.Contains(out, "has lost data") {
		t.Fatalf("got %v %s, want a refusal", err, out)
	}
	s.run(first, "station accept-loss --all --yes && station cluster remove station2")
}
