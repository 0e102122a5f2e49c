package replication_test

import (
	"testing"
	"time"
)

// A station hears of an object's new home before the registry tells it, and catches up all the same.
func TestLateRegistry(t *testing.T) {
	n := newNetwork(t, "s1", "s2")
	n.create("s2", "counter")
	n.set("counter", "a", "1")
	n.equal("counter")
	late := n.stations["s2"]
	late.cutOff(true)
	n.move("s1", "counter")
	n.set("counter", "a", "2")
	late.cut.Store(false) // its registry hears nothing yet
	time.Sleep(3 * time.Second)
	late.link.Connect()
	n.equal("counter")
}
