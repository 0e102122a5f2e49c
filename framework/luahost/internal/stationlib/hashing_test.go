package stationlib

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/dbbasic/station/sdk/errs"
)

// queue has clients wait for a turn, one after another. order gets their names as their turns come.
func queue(t *testing.T, q *hashQueue, ctx context.Context, clients ...string) (order chan string) {
	t.Helper()
	order = make(chan string, len(clients))
	for _, client := range clients {
		name, address, _ := strings.Cut(client, "=")
		ip, _ := netip.ParseAddr(address) // none for a client without an address
		go func() {
			err := q.acquire(ctx, ip)
			if errs.Is(err, errs.Busy) {
				name += " refused"
			} else if err != nil {
				name += " left"
			}
			order <- name
		}()
		synctest.Wait()
	}
	return order
}

// Of those who wait for a hash the next is the newest of a client who has the fewest waiting.
func TestWhoSendsManyPasswordsWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &hashQueue{free: 1}
		order := queue(t, q, t.Context(), "first=10.0.0.1", "a1=10.0.0.1", "b1=2001:db8:0:1::1", "a2=10.0.0.1", "c=10.0.0.2", "b2=2001:db8:0:2::2", "d", "a3=10.0.0.1")
		var got []string
		for range cap(order) {
			got = append(got, <-order)
			q.release()
			synctest.Wait()
		}
		if all := strings.Join(got, " "); all != "first d c b2 b1 a3 a2 a1" {
			t.Error(all)
		}
		if q.free != 1 {
			t.Errorf("%d turns are free", q.free)
		}
	})
}

// If too many wait, the one is refused that has waited longest of the client who has the most waiting. Who leaves takes no turn.
func TestTooManyPasswordsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &hashQueue{free: 1}
		ctx, leave := context.WithCancelCause(t.Context())
		many := []string{"first=10.0.0.1", "a=10.0.0.2"}
		for range maxHashes - 1 {
			many = append(many, "b=10.0.0.3")
		}
		order := queue(t, q, ctx, append(many, "c=10.0.0.4")...)
		if got := <-order + ", " + <-order; got != "first, b refused" || len(order) > 0 {
			t.Errorf("%s; then %d", got, len(order))
		}
		leave(errors.New("it takes too long"))
		synctest.Wait()
		if len(order) != maxHashes || len(q.waiting) > 0 {
			t.Errorf("%d of %d have left, and %d wait", len(order), maxHashes, len(q.waiting))
		}
		q.release()
		if q.free != 1 {
			t.Errorf("%d turns are free", q.free)
		}
	})
}
