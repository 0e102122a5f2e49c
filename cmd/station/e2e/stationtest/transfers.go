package stationtest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// AccountScript transfers money by message. Transfers are numbered per receiver, so a receiver notices a lost, repeated or reordered one.
const AccountScript = `function POST(request)
  for _ = 1, request.times do
    state.incr("balance", -request.amount)
    objects.send(request.to, "credit", { amount = request.amount, n = state.incr("sent " .. request.to) })
  end
end
function credit(transfer, call)
  state.incr("balance", transfer.amount)
  state.incr("applied")
  if state.incr("received " .. call.sender) ~= transfer.n then state.incr("misplaced") end
end
function GET()
  local sent = 0
  for _, key in ipairs(state.keys("sent ")) do sent = sent + state.get(key) end
  return { balance = state.get("balance", 0), sent = sent, applied = state.get("applied", 0), misplaced = state.get("misplaced", 0) }
end`

// Bank makes and audits transfers between objects that run AccountScript.
type Bank struct {
	Accounts []string
	// Request sends a request to a station. It must be safe for concurrent use.
	Request func(method, path, body string) Result

	Acknowledged atomic.Int64 // transfers whose calls succeeded
}

// Transfer makes random transfers from the given accounts until stop is called. It ignores failed calls.
func (b *Bank) Transfer(t *testing.T, random *rand.Rand, from []string) (stop func()) {
	var stopped atomic.Bool
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			for !stopped.Load() {
				times, to := 1+random.IntN(10), b.Accounts[random.IntN(len(b.Accounts))]
				body := fmt.Sprintf(`{"to":%q,"amount":%d,"times":%d}`, to, 1+random.IntN(100), times)
				if b.Request(http.MethodPost, "/objects/"+from[random.IntN(len(from))], body).Status == http.StatusNoContent {
					b.Acknowledged.Add(int64(times))
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	stop = func() {
		stopped.Store(true)
		clients.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// AwaitTransfers waits until n more transfers have been acknowledged.
func (b *Bank) AwaitTransfers(t *testing.T, n int) {
	t.Helper()
	want := b.Acknowledged.Load() + int64(n)
	testenv.Until(t, "more transfers are made", func() bool { return b.Acknowledged.Load() >= want })
}

// Totals holds sums over all accounts.
type Totals struct{ Balance, Sent, Applied, Misplaced int }

// totals reads all accounts. ok is false if one is unavailable.
func (b *Bank) totals() (sum Totals, ok bool) {
	for _, name := range b.Accounts {
		var one Totals
		r := b.Request(http.MethodGet, "/objects/"+name, "")
		if r.Status != http.StatusOK || json.Unmarshal([]byte(r.Body), &one) != nil {
			return sum, false
		}
		sum = Totals{sum.Balance + one.Balance, sum.Sent + one.Sent, sum.Applied + one.Applied, sum.Misplaced + one.Misplaced}
	}
	return sum, true
}

// Audit waits until all transfers have arrived, and checks that each was applied once and in order. Transfers must have stopped.
func (b *Bank) Audit(t *testing.T) (sum Totals) {
	t.Helper()
	for done := false; !done; {
		before := sum.Applied
		testenv.Until(t, "more transfers arrive", func() bool {
			now, ok := b.totals()
			if ok {
				sum, done = now, now.Applied >= now.Sent
			}
			return done || sum.Applied > before
		})
	}
	t.Logf("%+v; %d transfers were acknowledged", sum, b.Acknowledged.Load())
	if sum.Balance != 0 || sum.Applied != sum.Sent || sum.Misplaced != 0 {
		t.Errorf("transfers were lost, repeated or reordered: %+v", sum)
	}
	return sum
}
