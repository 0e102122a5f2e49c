package replication_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestMoveWaitsForFormerHome checks that a new home waits for a silent former home until it is lost, but not for other silent stations.
func TestMoveWaitsForFormerHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSerialNetwork(t, "s1", "s2", "s3")
		n.create("s1", "shop")
		n.create("s3", "other")
		n.set("shop", "a", "1")
		n.set("other", "a", "1")
		from, to := n.stations["s1"], n.stations["s2"]
		to.patient.Store(true)
		n.stations["s3"].patient.Store(true)
		from.cutOff(true)
		n.move("s3", "shop") // never opens there
		n.move("s2", "shop", "other")
		n.set("other", "a", "2")
		time.Sleep(time.Minute)
		if l, _ := to.registry.Ownership("shop"); l.IsOpen() {
			t.Fatal("the object was opened without its former home")
		}
		to.patient.Store(false)
		n.set("shop", "a", "2")
	})
}
