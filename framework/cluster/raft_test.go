package cluster

import (
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// publishAndWait publishes a source on one station and waits until all given stations have received the source.
func publishAndWait(from *member, object id.Object, all ...*member) {
	from.t.Helper()
	testenv.Until(from.t, string(object)+" is published", func() bool {
		v := storage.Version{Hash: "0123456789", Text: []byte("-- x")}
		_, err := from.Registry.Publish(from.t.Context(), registry.Edit{Object: object, Path: "x.lua", Version: v})
		if err != nil {
			from.t.Log(err)
		}
		return err == nil
	})
	for _, m := range all {
		testenv.Until(m.t, "all stations have "+string(object), func() bool { _, known := m.Registry.Source(object); return known })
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

// TestRaft checks that three stations with the real Raft plugin survive the loss of their leader and a restart at new addresses.
func TestRaft(t *testing.T) {
	t.Parallel()
	a := bootstrapWith(t, nil)
	b := a.join()
	c := b.join()
	publishAndWait(c, "first", a, b, c)
	testenv.Until(a.t, "there are three voters", func() bool { return a.voters() == 3 })

	a.Close() // the plugin has no chance to transfer leadership
	_ = a.raft.Close(t.Context())
	publishAndWait(b, "second", b, c)
	a.start()
	publishAndWait(a, "third", a, b, c)

	for _, m := range []*member{a, b, c} {
		m.stop()
	}
	a.start()
	b.settings.Join, c.settings.Join = a.port.Addr().String(), a.port.Addr().String()
	b.start()
	c.start()
	publishAndWait(c, "fourth", a, b, c)
	testenv.Until(a.t, "requests are forwarded", func() bool {
		return a.canForward("station2") && b.canForward("station3") && c.canForward("station1")
	})
}

// TestRaftOfTwo checks that in a two-station cluster, the lost voter rejoins after the other station has been recovered.
func TestRaftOfTwo(t *testing.T) {
	t.Parallel()
	a := bootstrapWith(t, nil)
	b := a.join()
	publishAndWait(b, "first", a, b)
	a.stop()
	testenv.Until(b.t, "there is no leader", func() bool { return !b.Health().OK })
	b.stop()
	if err := Recover(b.folder); err != nil {
		t.Fatal(err)
	}
	b.start()
	publishAndWait(b, "second", b)
	c := b.join()
	publishAndWait(c, "third", b, c)

	a.settings.Join = b.port.Addr().String()
	a.start()
	select {
	case <-a.RestartNeeded():
	case <-time.After(testenv.Patience):
		t.Fatal("the lost station did not rejoin")
	}
	a.stop()
	a.start()
	publishAndWait(a, "fourth", a, b, c)
	testenv.Until(b.t, "there are three voters", func() bool { return b.voters() == 3 && c.voters() == 3 && a.voters() == 3 })
}
