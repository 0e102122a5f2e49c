package cluster

import (
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// publishes waits until a text that one station publishes is known to all.
func publishes(from *member, object id.Object, all ...*member) {
	from.t.Helper()
	from.until(string(object)+" is published", func() bool {
		_, err := from.Registry.Publish(from.t.Context(), registry.Edit{Object: object, Path: "x.lua", Version: storage.Version{Hash: "0123456789", Text: []byte("-- x")}})
		if err != nil {
			from.t.Log(err)
		}
		return err == nil
	})
	for _, m := range all {
		m.until("all know "+string(object), func() bool { _, known := m.Registry.Source(object); return known })
	}
}

func (m *member) voters() (n int) {
	for _, other := range m.Members().Members {
		if other.Voter {
			n++
		}
	}
	return n
}

// TestRaft: three stations with the bundled plugin lose their leader, and then come back at other addresses.
func TestRaft(t *testing.T) {
	t.Parallel()
	a := foundWith(t, nil)
	b := a.join()
	c := b.join()
	publishes(c, "first", a, b, c)
	a.until("three vote", func() bool { return a.voters() == 3 })

	a.Close() // its plugin has no time to have another one lead
	_ = a.raft.Close(t.Context())
	publishes(b, "second", b, c)
	a.start()
	publishes(a, "third", a, b, c)

	for _, m := range []*member{a, b, c} {
		m.stop()
	}
	a.start()
	b.settings.Join, c.settings.Join = a.port.Addr().String(), a.port.Addr().String()
	b.start()
	c.start()
	publishes(c, "fourth", a, b, c)
	a.until("requests are passed on", func() bool { return a.passes("station2") && b.passes("station3") && c.passes("station1") })
}

// TestRaftOfTwo: the station that votes is lost, and returns after the other one was recovered.
func TestRaftOfTwo(t *testing.T) {
	t.Parallel()
	a := foundWith(t, nil)
	b := a.join()
	publishes(b, "first", a, b)
	a.stop()
	b.until("there is no leader", func() bool { return !b.Health().OK })
	b.stop()
	if err := Recover(b.folder); err != nil {
		t.Fatal(err)
	}
	b.start()
	publishes(b, "second", b)
	c := b.join()
	publishes(c, "third", b, c)

	a.settings.Join = b.port.Addr().String()
	a.start()
	select {
	case <-a.RestartNeeded():
	case <-time.After(testenv.Patience):
		t.Fatal("the station that was lost does not join again")
	}
	a.stop()
	a.start()
	publishes(a, "fourth", a, b, c)
	b.until("three vote", func() bool { return b.voters() == 3 && c.voters() == 3 && a.voters() == 3 })
}
