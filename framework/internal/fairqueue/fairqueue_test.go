package fairqueue

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
)

const maxWaiters = 10

// queue enqueues the clients one at a time. Each client has the form name=address or name=address/group. The order channel
// receives a client's name when that client's call to Acquire returns. The name of an urgent client ends with "!".
func queue(t *testing.T, q *Queue, ctx context.Context, clients ...string) (order chan string) {
	t.Helper()
	order = make(chan string, len(clients))
	for _, client := range clients {
		name, address, _ := strings.Cut(client, "=")
		address, group, _ := strings.Cut(address, "/")
		ip, _ := netip.ParseAddr(address) // the zero Addr if the client has no address
		go func() {
			err := q.Acquire(ctx, Caller{Group: group, Client: ip, Urgent: strings.HasSuffix(name, "!")})
			if errors.Is(err, ErrFull) {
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

// TestQueueIsFair checks that the next slot goes to the newest waiter of the client with the fewest waiters.
func TestQueueIsFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(1, maxWaiters)
		order := queue(t, q, t.Context(), "first=10.0.0.1", "a1=10.0.0.1", "b1=2001:db8:0:1::1", "a2=10.0.0.1", "c=10.0.0.2",
			"b2=2001:db8:0:2::2", "d", "a3=10.0.0.1")
		var got []string
		for range cap(order) {
			got = append(got, <-order)
			q.Release()
			synctest.Wait()
		}
		if all := strings.Join(got, " "); all != "first d c b2 b1 a3 a2 a1" {
			t.Errorf("got order %q", all)
		}
		if q.free != 1 {
			t.Errorf("got %d free slots, want 1", q.free)
		}
	})
}

// TestQueueIsFairBetweenGroups checks that a group cannot get ahead by having many clients.
func TestQueueIsFairBetweenGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(1, maxWaiters)
		order := queue(t, q, t.Context(), "first", "a1=10.0.0.1/a", "a2=10.0.0.1/a", "b1=10.0.0.2/b", "b2=10.0.0.3/b", "b3=10.0.0.4/b")
		var got []string
		for range cap(order) {
			got = append(got, <-order)
			q.Release()
			synctest.Wait()
		}
		if all := strings.Join(got, " "); all != "first a2 a1 b3 b2 b1" {
			t.Errorf("got order %q", all)
		}
	})
}

// TestQueueIsFairBetweenClients checks that a client cannot get ahead by using many groups.
func TestQueueIsFairBetweenClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(1, maxWaiters)
		order := queue(t, q, t.Context(), "first", "a1=10.0.0.1/a", "a2=10.0.0.2/a", "b=10.0.0.3/b", "c=10.0.0.3/c", "d=10.0.0.3/d")
		q.Release()
		if got := <-order + " " + <-order; got != "first a2" {
			t.Errorf("got order %q", got)
		}
	})
}

// TestUrgentCallers checks that urgent callers go first, but cannot starve other clients.
func TestUrgentCallers(t *testing.T) {
	for name, c := range map[string]struct{ queued, want string }{
		"ahead of its own client":   {"a1=::1 a2!=::1 a3=::1 a4!=::1 a5=::1", "a2! a4! a5 a3 a1"},
		"ahead of quieter clients":  {"a1=::1/a a2!=::1/a a3=::1/a b=10.0.0.2/b", "a2! b a3 a1"},
		"others get every second":   {"b=10.0.0.2/b c=10.0.0.3/c a1!=::1/1 a2!=::1/2 a3!=::1/3 a4!=::1/4", "a1! c a2! b a3! a4!"},
		"even against many clients": {"a!=10.0.0.1/a b!=10.0.0.2/b c!=10.0.0.3/c d=10.0.0.4/d", "a! d b! c!"},
		"urgent clients take turns": {
			"a1!=::1/1 a2!=::1/2 a3!=::1/3 b!=10.0.0.2/b c=10.0.0.3/c d=10.0.0.4/d", "a1! d b! c a2! a3!",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := New(1, maxWaiters)
				<-queue(t, q, t.Context(), "running")
				order := queue(t, q, t.Context(), strings.Fields(c.queued)...)
				var got []string
				for range cap(order) {
					q.Release()
					got = append(got, <-order)
				}
				if all := strings.Join(got, " "); all != c.want {
					t.Errorf("got order %q, want %q", all, c.want)
				}
			})
		})
	}
}

// TestQueueOverflow checks that a full queue rejects the oldest waiter of the client with the most waiters, and that
// canceled waiters do not occupy a slot.
func TestQueueOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(1, maxWaiters)
		ctx, leave := context.WithCancelCause(t.Context())
		many := []string{"first=10.0.0.1", "a=10.0.0.2"}
		for range maxWaiters - 1 {
			many = append(many, "b=10.0.0.3")
		}
		order := queue(t, q, ctx, append(many, "c=10.0.0.4")...)
		if got := <-order + ", " + <-order; got != "first, b refused" || len(order) > 0 {
			t.Errorf("got %q and %d more results", got, len(order))
		}
		leave(errors.New("timed out"))
		synctest.Wait()
		if len(order) != maxWaiters || len(q.waiting) > 0 {
			t.Errorf("%d of %d waiters returned, and %d are still queued", len(order), maxWaiters, len(q.waiting))
		}
		q.Release()
		if q.free != 1 {
			t.Errorf("got %d free slots, want 1", q.free)
		}
	})
}
