package replication_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestLateRegistry checks that a station catches up even if an object's new home contacts it before the local registry has
// recorded the move.
func TestLateRegistry(t *testing.T) { testenv.Bubble(t, testLateRegistry) }

func testLateRegistry(t *testing.T) {
	n := newNetwork(t, "s1", "s2")
	n.create("s2", "counter")
	n.set("counter", "a", "1")
	n.equal("counter")
	late := n.stations["s2"]
	late.cutOff(true)
	n.move("s1", "counter")
	n.set("counter", "a", "2")
	late.cut.Store(false) // the station's registry is still disconnected
	time.Sleep(3 * time.Second)
	late.link.Connect()
	n.equal("counter")
}

// TestLateRegistryWithIdleHome checks that a former home's writes become a conflict even if the new home has made no commit, so that its
// position does not reveal the new epoch.
func TestLateRegistryWithIdleHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSerialNetwork(t, "s1", "s2")
		n.create("s2", "counter")
		n.set("counter", "a", "1")
		n.equal("counter")
		late := n.stations["s2"]
		late.cutOff(true)
		must(t, late.set("counter", "a", "2"))
		n.move("s1", "counter")
		time.Sleep(5 * time.Second)
		late.cut.Store(false) // the station's registry is still disconnected
		time.Sleep(5 * time.Second)
		late.link.Connect()
		n.equal("counter")
		n.awaitConflicts(1)
	})
}

// TestOneWayPartition is like TestLateRegistryWithIdleHome, but the former home never loses contact with the new one.
func TestOneWayPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSerialNetwork(t, "s1", "s2")
		n.create("s2", "counter")
		n.set("counter", "a", "1")
		n.equal("counter")
		time.Sleep(5 * time.Second)
		late := n.stations["s2"]
		late.deaf.Store(true)
		late.link.Disconnect()
		n.move("s1", "counter")
		time.Sleep(time.Minute)
		must(t, late.set("counter", "a", "2"))
		time.Sleep(5 * time.Second)
		late.deaf.Store(false)
		late.link.Connect()
		n.awaitConflicts(1)
		n.equal("counter")
	})
}

// TestReplicaAheadOfIdleHome checks that a lost home's last writes become a conflict if only a replica that the new home could not reach
// has them.
func TestReplicaAheadOfIdleHome(t *testing.T) {
	for _, partition := range []string{"two-way", "one-way"} {
		t.Run(partition, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newSerialNetwork(t, "s1", "s2", "s3")
				next, lost, late := n.stations["s1"], n.stations["s2"], n.stations["s3"]
				n.create("s2", "counter")
				n.set("counter", "a", "1")
				n.equal("counter")
				next.cutOff(true)
				n.set("counter", "a", "2")
				time.Sleep(5 * time.Second)
				lost.cutOff(true)
				late.link.Disconnect()
				late.deaf.Store(true)
				late.cut.Store(partition == "two-way")
				next.cutOff(false)
				time.Sleep(5 * time.Second)
				n.move("s1", "counter")
				time.Sleep(time.Minute)
				late.deaf.Store(false)
				late.cut.Store(false)
				time.Sleep(5 * time.Second)
				late.link.Connect()
				testenv.Until(n.t, "s3 has a conflict", func() bool { return len(late.ownConflicts()) == 1 })
			})
		})
	}
}
