//go:build slow || soak

package bench_test

import (
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// Calls and messages make the same change. The sender queues many messages per call, so that it stays ahead of the receiver.
const (
	countingScript = `function add() return state.incr("count") end
function GET() return { count = add() } end`
	sendingScript = `function GET()
  for _ = 1, 20 do objects.send("receiver", "add") end
  return { count = state.incr("count", 20) }
end`
)

// TestMessageRate checks that a receiver applies a busy sender's messages at least as fast as one client's durable calls succeed.
func TestMessageRate(t *testing.T) {
	s := stationtest.StartWithScripts(t, "called", countingScript, "receiver", countingScript, "sender", sendingScript)
	duration := testenv.Size(100*time.Millisecond, time.Second)
	call := func(path string) outcome {
		o, err := driveGo(s.URL, only(path, 1), duration)
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	calls := func() float64 { return call("/objects/called").rate() }
	messages := func() float64 {
		before, began := s.CountOf("/objects/receiver"), time.Now()
		call("/objects/sender")
		rate := float64(s.CountOf("/objects/receiver")-before) / time.Since(began).Seconds()
		testenv.Until(t, "the backlog is gone", func() bool { return s.CountOf("/objects/receiver") == s.CountOf("/objects/sender") })
		return rate
	}
	var ratios []float64
	for pair := range testenv.Size(1, 21) {
		var rates [2]float64
		for i := range rates {
			i = (i + pair) % 2 // alternate which side goes first
			rates[i] = [...]func() float64{calls, messages}[i]()
		}
		ratios = append(ratios, rates[1]/rates[0])
		t.Logf("pair %2d: %6.0f calls/s, %6.0f messages/s", pair+1, rates[0], rates[1])
	}
	m := stationtest.Median(ratios)
	t.Logf("median ratio %.2f of %d pairs, %.2f to %.2f", m, len(ratios), ratios[0], ratios[len(ratios)-1])
	if stationtest.Strict && m < 1 {
		t.Errorf("the receiver applies messages at %.2f times the rate of one client's calls, want at least 1", m)
	}
}
