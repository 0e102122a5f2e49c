//go:build slow || soak

package bench_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const echoRoom = `object.instances = { max = 100 }
function GET(request) return events.subscribe("all", "start", { data = { name = "Ada" }, message = "said" }) end
function said(message) return message end`

// echoClient is a socket that is always reading, so that it responds to pings.
type echoClient struct {
	stationtest.Socket
	replies chan string // closed when the socket ends
}

func connectEcho(t *testing.T, url string) echoClient {
	t.Helper()
	c := echoClient{stationtest.Connect(t, url).Want("start"), make(chan string, 1)}
	go func() {
		defer close(c.replies)
		for {
			_, reply, err := c.Read(t.Context())
			if err != nil {
				return
			}
			c.replies <- string(reply)
		}
	}()
	return c
}

// sockets measures the memory of idle WebSockets in 40 rooms, and compares the CPU time of a message with that of a request for hello.
func (r *report) sockets(t *testing.T) {
	s := stationtest.StartWithScripts(t, "room", echoRoom)
	before := pss(s)
	all := make([]echoClient, testenv.Size(64, 4000))
	for i := range all {
		all[i] = connectEcho(t, fmt.Sprintf("%s/objects/room:%d", s.URL, i%40))
	}
	each := (pss(s) - before) / int64(len(all)) >> 10
	r.addValue(t, "Memory per idle WebSocket, with "+stationtest.FormatCount(len(all))+" open", fmt.Sprintf("%d KiB", each))

	other := stationtest.StartWithScripts(t)
	hello := benchCase{what: "hello", on: subjectOf(other), traffic: uncached(stationtest.HelloPath, 64), brief: true}
	var costs []time.Duration
	var ratios []float64
	for range *speedRuns {
		cost := messageCost(t, s, all)
		costs, ratios = append(costs, cost), append(ratios, float64(cost)/float64(max(r.run(t, hello).cpu, 1)))
	}
	ratio := stationtest.Median(ratios)
	r.addValue(t, "CPU per WebSocket message with a reply", fmt.Sprintf("%s (%.2f× hello)", brief(stationtest.Median(costs)), ratio))
	if testenv.Soak && (each > 100 || ratio > 2.5) {
		r.missTarget("got %d KiB per socket and %.2f times the CPU of hello, want at most 100 and 2.5", each, ratio)
	}
	other.Shutdown()
	s.Shutdown()
}

// messageCost returns the CPU time per message with 64 in flight. It takes turns over all sockets to stay below their rate limit.
func messageCost(t *testing.T, s *stationtest.Station, all []echoClient) time.Duration {
	t.Helper()
	const message = `{"text":"Hello"}`
	rounds, pids := testenv.Size(2, 15), s.PIDs()
	before := stationtest.CPUTime(pids)
	var clients errgroup.Group
	clients.SetLimit(64)
	for _, socket := range all {
		clients.Go(func() error {
			for range rounds {
				if err := socket.Write(t.Context(), websocket.MessageText, []byte(message)); err != nil {
					return err
				}
				if reply := <-socket.replies; reply != message {
					return fmt.Errorf("got the reply %q", reply)
				}
			}
			return nil
		})
	}
	if err := clients.Wait(); err != nil {
		t.Fatal(err)
	}
	return (stationtest.CPUTime(pids) - before) / time.Duration(rounds*len(all))
}
