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
	"github.com/dbbasic/station/sdk/testenv"
)

// TestChangesInCluster follows an object's change stream on a station that is not the object's home.
// The stream must report every change and every move, and "station logs -f" must print every log entry.
func TestChangesInCluster(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	home, observer, next := c.Members[0], c.Members[1], c.Members[2]
	const source = `function POST(r)
		if r.n then state.set("count", r.n) log.info("call " .. r.n) end
		return "ok"
	end`
	c.SaveSource(t, home, "watched", source)
	c.AwaitSource(t, "watched", source, 1)
	c.Move(t, "watched", home)
	c.AwaitServing(t, home, "watched")

	l := &changeStream{path: "/api/changes?object=watched&logs=true"}
	ctx, stop := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()
	following.Go(func() { // reconnects to the station's current URL
		for ctx.Err() == nil {
			if l.read(ctx, *observer.At.Load()) != nil {
				time.Sleep(20 * time.Millisecond) // the station is down
			}
		}
	})
	l.waitFor(t, `"reset":true`)
	printed := stationtest.FollowLogs(t, *observer.At.Load())
	n := 0
	call := func(times int) {
		t.Helper()
		for range times {
			n++
			testenv.Until(t, "a call succeeds", func() bool {
				return c.Request(http.MethodPost, home, fmt.Sprintf("/objects/watched?n=%d", n), "").Status < http.StatusBadRequest
			})
		}
		l.waitFor(t, fmt.Sprintf(`"key":"count","value":"%d"`, n))
		l.waitFor(t, fmt.Sprintf(`"message":"call %d"`, n))
	}
	call(20)
	c.SaveSource(t, home, "watched", source+" -- 2")
	l.waitFor(t, `"version":2,"home":"`+home.ID+`"`)
	c.Move(t, "watched", next)
	l.waitFor(t, `"version":2,"home":"`+next.ID+`"`)
	call(20)
	logged := regexp.MustCompile(`"object_id":"watched".*"message":"call `)
	testenv.Until(t, "station logs -f prints the entries of other stations", func() bool {
		return len(logged.FindAllString(printed.String(), -1)) >= n
	})
	if got := len(logged.FindAllString(printed.String(), -1)); got != n {
		t.Errorf("station logs -f printed %d log entries, want %d", got, n)
	}

	if err := observer.Stop(); err != nil {
		t.Fatal(err)
	}
	n++
	c.Request(http.MethodPost, home, fmt.Sprintf("/objects/watched?n=%d", n), "")
	c.Start(t, observer)
	// The stream reports only changes made after the reset event. A client must request earlier changes separately.
	reset := regexp.MustCompile(`"reset":true,"since":"([^"]+)"`)
	testenv.Until(t, "the stream restarts", func() bool { return len(reset.FindAllString(l.all(), -1)) > 1 })
	call(5)
	resets := reset.FindAllStringSubmatch(l.all(), -1)
	if len(resets) != 2 {
		t.Fatalf("got %d resets, want one at the start and one after the restart", len(resets))
	}
	testenv.Until(t, "the log has the entry from the station's downtime", func() bool {
		logs := c.Request(http.MethodGet, observer, "/api/logs?order=asc&since="+resets[1][1], "")
		return strings.Contains(logs.Body, fmt.Sprintf(`"message":"call %d"`, n-5))
	})
	home.Kill()
	gone := regexp.MustCompile(`"station_id":"` + home.ID + `"[^{]*"is_active":false`)
	testenv.Until(t, "the stream reports the dead station", func() bool { return gone.MatchString(l.all()) })
}

// changeStream reads the change stream, and resumes after the last event when it reconnects.
type changeStream struct {
	path string // includes the query string

	last string // ID of the last event
	mu   sync.Mutex
	data strings.Builder // the data of all events
}

// waitFor waits until an event contains the given text.
func (l *changeStream) waitFor(t *testing.T, text string) {
	t.Helper()
	testenv.Until(t, l.path+" reports "+text, func() bool { return strings.Contains(l.all(), text) })
}

func (l *changeStream) all() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.data.String()
}

func (l *changeStream) read(ctx context.Context, url string) error {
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
	defer func() { _ = resp.Body.Close() }() // the stream has already ended
	id, lines := "", bufio.NewScanner(resp.Body)
	for lines.Buffer(nil, 1<<20); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ": ")
		switch name {
		case "id":
			id = value
		case "data":
			l.last = id
			l.mu.Lock()
			l.data.WriteString(value)
			l.mu.Unlock()
		}
	}
	return lines.Err()
}
