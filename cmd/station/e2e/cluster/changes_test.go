//go:build slow || soak

package cluster_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestChangesInCluster follows the changes of an object at a station that does not run it: it hears all that happens elsewhere, and
// where the object is. So does station logs -f.
func TestChangesInCluster(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	home, asked, next := c.Members[0], c.Members[1], c.Members[2]
	const source = `function POST(r)
		if r.n then state.set("count", r.n) log.info("call " .. r.n) end
		return "ok"
	end`
	c.SaveSource(t, home, "watched", source)
	c.AwaitSource(t, "watched", source, 1)
	c.Move(t, "watched", home)
	c.AwaitServing(t, home, "watched")

	l := &listener{path: "/api/changes?object=watched&logs=true"}
	ctx, stop := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()
	following.Go(func() { // at the address that the station has then
		for ctx.Err() == nil {
			if l.read(ctx, *asked.At.Load()) != nil {
				time.Sleep(20 * time.Millisecond) // nobody listens
			}
		}
	})
	l.hears(t, `"reset":true`)
	printed := stationtest.FollowLogs(t, *asked.At.Load())
	n := 0
	call := func(times int) {
		t.Helper()
		for range times {
			n++
			stationtest.Until(t, "a call", func() bool {
				return c.Request(http.MethodPost, home, fmt.Sprintf("/objects/watched?n=%d", n), "").Status < http.StatusBadRequest
			})
		}
		l.hears(t, fmt.Sprintf(`"key":"count","value":"%d"`, n))
		l.hears(t, fmt.Sprintf(`"message":"call %d"`, n))
	}
	call(20)
	c.SaveSource(t, home, "watched", source+" -- 2")
	l.hears(t, `"version":2,"home":"`+home.ID+`"`)
	c.Move(t, "watched", next)
	l.hears(t, `"version":2,"home":"`+next.ID+`"`)
	call(20)
	logged := regexp.MustCompile(`"object_id":"watched".*"message":"call `)
	stationtest.Until(t, "station logs -f prints what other stations log", func() bool { return len(logged.FindAllString(printed.String(), -1)) >= n })
	if got := len(logged.FindAllString(printed.String(), -1)); got != n {
		t.Errorf("station logs -f has printed %d log entries of %d", got, n)
	}

	if err := asked.Stop(); err != nil {
		t.Fatal(err)
	}
	n++
	c.Request(http.MethodPost, home, fmt.Sprintf("/objects/watched?n=%d", n), "")
	c.Start(t, asked)
	// The stream tells only what changes after its reset. What changed before, a client reads.
	reset := regexp.MustCompile(`"reset":true,"since":"([^"]+)"`)
	stationtest.Until(t, "the stream begins again", func() bool { return len(reset.FindAllString(l.all(), -1)) > 1 })
	call(5)
	resets := reset.FindAllStringSubmatch(l.all(), -1)
	if len(resets) != 2 {
		t.Fatalf("there were %d resets, want one at the beginning and one after the restart", len(resets))
	}
	stationtest.Until(t, "the log has what was logged while the station was away", func() bool {
		return strings.Contains(c.Request(http.MethodGet, asked, "/api/logs?order=asc&since="+resets[1][1], "").Body, fmt.Sprintf(`"message":"call %d"`, n-5))
	})
	home.Kill()
	gone := regexp.MustCompile(`"station_id":"` + home.ID + `"[^{]*"is_active":false`)
	stationtest.Until(t, "the stream says that a station is gone", func() bool { return gone.MatchString(l.all()) })
}

// listener reads the stream of changes, and goes on behind the last event when it reads again.
type listener struct {
	path string // with its query

	last string // id
	mu   sync.Mutex
	said strings.Builder // the data of all events
}

// hears waits until an event has a text.
func (l *listener) hears(t *testing.T, text string) {
	t.Helper()
	stationtest.Until(t, l.path+" says "+text, func() bool { return strings.Contains(l.all(), text) })
}

func (l *listener) all() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.said.String()
}

func (l *listener) read(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+l.path, nil)
	if err != nil {
		return err
	}
	if l.last != "" {
		req.Header.Set("Last-Event-ID", l.last)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // broken off
	id, lines := "", bufio.NewScanner(resp.Body)
	for lines.Buffer(nil, 1<<20); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ": ")
		switch name {
		case "id":
			id = value
		case "data":
			l.last = id
			l.mu.Lock()
			l.said.WriteString(value)
			l.mu.Unlock()
		}
	}
	return lines.Err()
}
