package clustertest

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
)

func TestMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMemory()
		a, b := m.Station(), m.Station()
		b.Disconnect()
		if _, err := b.Change(t.Context(), put("0", "k", "0")); !errs.Is(err, errs.Unavailable) {
			t.Errorf("Change on a disconnected station: got %v, want errs.Unavailable", err)
		}
		watched := make(chan cluster.Delta)
		go func() {
			delta, err := b.Watch(context.Background(), 0)
			if err != nil {
				t.Error(err)
			}
			watched <- delta
		}()
		if _, err := a.Change(t.Context(), put("1", "k", "1")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		select {
		case <-watched:
			t.Error("Watch on a disconnected station reported a change")
		default:
		}
		b.Connect()
		if delta := <-watched; string(delta.Items["k"].Value) != "1" {
			t.Errorf("Watch after reconnecting = %v, want k = 1", delta)
		}
		m.SetLeader(false)
		if _, err := a.Change(t.Context(), put("2", "k", "2")); !errs.Is(err, errs.Unavailable) {
			t.Errorf("Change without a leader: got %v, want errs.Unavailable", err)
		}
		m.SetLeader(true)
		if got, err := a.Change(t.Context(), put("2", "k", "2")); err != nil || got != (cluster.Changed{Applied: true, Revision: 2}) {
			t.Errorf("Change with a leader = %v, %v; want it applied at revision 2", got, err)
		}
	})
}
