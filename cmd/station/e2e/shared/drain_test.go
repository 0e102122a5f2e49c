//go:build external

package shared_test

import "testing"

// TestDrainsInQuickSuccession checks that each drain takes the previous one into account, although the leases do not show it yet.
func TestDrainsInQuickSuccession(t *testing.T) {
	t.Parallel()
	front, home := drainedPair(t, "")
	drain := func(m *machine, body string, status int) {
		t.Helper()
		if r := send(oneShot, "POST", m.operator+"/api/cluster/drain", body); r.Status != status {
			t.Fatalf("drain %s on %s: got %s, want %d", body, m.id, r, status)
		}
	}
	for range 10 {
		drain(front, `{"undo":true}`, 200)
		drain(home, `{}`, 200)
		drain(front, `{}`, 409)
		front, home = home, front
	}
	awaitOwners(home)
}
