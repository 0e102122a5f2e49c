//go:build slow || external || browser || soak

package undo_test

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	backups "github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/sdk/testenv"
)

// check compares the station with the model and records the current moment as a possible target time.
func (m *model) check() {
	m.awaitBackgroundWork()
	m.checkState()
	m.checkQueries()
	m.checkHistory()
	m.checkTokens()
	if m.station != nil {
		m.checkEvents()
	}
	m.checkSource()
	m.addMoment()
	time.Sleep(time.Millisecond) // the resolution of an undo to a time
}

func (m *model) checkSource() {
	var source apitypes.Source
	m.api(http.MethodGet, "/source", nil, &source)
	m.equal("live version", source.Version, m.version)
	m.equal("live script", source.Source, m.script.text())
}

func (m *model) checkVersions() {
	var page struct {
		Versions []struct {
			Number uint64 `json:"version_id"`
		}
	}
	m.api(http.MethodGet, "/versions?limit=1000", nil, &page)
	var got, want []uint64
	for _, v := range slices.Backward(page.Versions) {
		got = append(got, v.Number)
	}
	for _, v := range m.versions {
		want = append(want, v.number)
	}
	m.equal("versions of "+m.object, got, want)
}

// hasUnfinishedRestore reports whether a new backup is incomplete because of an unfinished restore. Otherwise, it must be complete.
func (m *model) hasUnfinishedRestore() bool {
	manifest, err := backups.Verify(strings.NewReader(m.send(http.MethodGet, "/api/backup", nil, nil).Body))
	m.equal("error", err, nil)
	unfinished := len(manifest.Unfinished) > 0
	m.equal("the backup is incomplete, with the failures "+encode(manifest.Failed), manifest.Err() != nil, unfinished)
	return unfinished
}

func (m *model) addMoment() {
	m.moments = append(m.moments, moment{time.Now(), m.commits, maps.Clone(m.values), maps.Clone(m.batches), m.script})
}

// awaitBackgroundWork waits until the keys with a short TTL have expired and the migrations have finished or failed. It does not call the
// object, so the migrations must start on their own.
func (m *model) awaitBackgroundWork() {
	time.Sleep(time.Until(m.expired))
	m.migrate()
	var list apitypes.MigrationList
	testenv.Until(m.t, "the migrations have reached "+encode(m.batches), func() bool {
		m.api(http.MethodGet, "/migrations", nil, &list)
		return !slices.ContainsFunc(list.Migrations, func(s apitypes.Migration) bool {
			return s.State == "pending" || s.State == "running" || s.State == "failed" && s.Batches < m.batches[s.Name]
		})
	})
	got := map[string]int{}
	for _, s := range list.Migrations {
		got[s.Name] = s.Batches
		if m.isInstance() && s.State == "done" && s.Batches == 0 { // a new instance skips the migrations
			got[s.Name] = len(batchPrefixes)
		}
	}
	m.equal("batches in "+encode(list), got, m.batches)
}

func (m *model) checkState() {
	var page struct {
		State     values
		ExpiresAt map[string]time.Time `json:"expires_at"`
	}
	m.api(http.MethodGet, "/state", nil, &page)
	m.equal("state", page.State, m.values)
	m.equal("keys with a ttl", slices.Sorted(maps.Keys(page.ExpiresAt)), slices.Sorted(maps.Keys(m.expires)))
	for key, got := range page.ExpiresAt {
		if want := m.expires[key]; got.After(want) || got.Before(want.Add(-stationtest.Patience)) {
			m.t.Fatalf("%s expires at %v, want shortly before %v", key, got, want)
		}
	}
}

type row struct {
	Key   string
	Value values
}

// matching returns the rows in which field x is at least 1, sorted by x, along with the sum of x.
func (m *model) matching() (rows []row, sum float64) {
	rows = []row{}
	for _, key := range modelKeys {
		fields, _ := m.values[key].(values)
		if x, _ := fields["x"].(float64); x >= 1 {
			rows, sum = append(rows, row{key, fields}), sum+x
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(a.Value["x"].(float64), b.Value["x"].(float64)) })
	return rows, sum
}

func (m *model) checkQueries() {
	var page struct{ Rows []row }
	m.api(http.MethodGet, "/state/rows?sort=x&where="+url.QueryEscape(`["x",">=",1]`), nil, &page)
	want, _ := m.matching()
	m.equal("query", page.Rows, want)
}

func (m *model) checkHistory() {
	var page struct{ Changes []change }
	m.api(http.MethodGet, "/history?limit=1000", nil, &page)
	slices.Reverse(page.Changes)
	got := data{history: page.Changes}
	for _, key := range modelKeys {
		m.equal("history of "+key, encode(got.changes(key)), encode(m.changes(key)))
	}
}

func (m *model) checkTokens() {
	for _, t := range m.tokens {
		code := ""
		if t.revoked {
			code = "invalid_token"
		}
		m.secret = t.secret
		m.wantCode(code, http.MethodGet, "/api/me", nil)
	}
	m.secret = ""
}

// listener is a client of the object's event stream.
type listener struct {
	body  io.Closer
	lines *bufio.Scanner
	token string
	want  []string // events that were published, but not read yet
	ended bool     // the station must have closed the stream
}

// next decodes the next event other than a ping. It returns false at the end of the stream.
func (l *listener) next(data any) bool {
	name := ""
	for l.lines.Scan() {
		field, value, _ := strings.Cut(l.lines.Text(), ": ")
		if field == "data" && name != "ping" {
			return json.Unmarshal([]byte(value), data) == nil
		}
		name = value
	}
	return false
}

// endStream records in the model that the station has closed the object's event streams.
func (m *model) endStream() {
	if m.listener != nil {
		m.listener.ended = true
	}
}

// checkEvents publishes an event and checks that the listener receives all committed events up to and including it, and no others. The
// exception is a stream that the model expects the station to have closed.
func (m *model) checkEvents() {
	working := m.canRun(m.script)
	if working {
		var got struct{ Count, Sum float64 }
		m.call(http.MethodPost, input{Event: "check"}, &got)
		m.trace = m.trace[:len(m.trace)-1]
		rows, sum := m.matching()
		m.equal("count and sum in the script", []float64{got.Count, got.Sum}, []float64{float64(len(rows)), sum})
	}
	switch {
	case m.listener == nil:
	case m.listener.ended:
		m.checkStreamEnded()
	default:
		m.listener.want = append(m.listener.want, "check")
		m.receiveEvents()
	}
	if working && m.listener == nil {
		m.listen()
	}
}

func (m *model) receiveEvents() {
	for _, want := range m.listener.want {
		got := "the end of the stream"
		m.listener.next(&got)
		m.equal("event", got, want)
	}
	m.listener.want = nil
}

func (m *model) checkStreamEnded() {
	var event string
	if m.listener.next(&event) {
		m.t.Fatalf("got the event %q, want the end of the stream", event)
	}
	if err := m.listener.lines.Err(); os.IsTimeout(err) {
		m.t.Fatalf("the stream did not end: %v", err)
	}
	_ = m.listener.body.Close() // nothing to do if closing fails
	m.listener = nil
}

func (m *model) listen() {
	request, err := http.NewRequestWithContext(m.t.Context(), http.MethodGet, m.url+"/objects/"+m.object, nil)
	m.equal("error", err, nil)
	by := m.randomToken()
	if by.secret != "" {
		request.Header.Set("Authorization", "Bearer "+by.secret)
	}
	response, err := m.client.Do(request) //nolint:bodyclose // checkStreamEnded closes it
	m.equal("error", err, nil)
	m.listener = &listener{body: response.Body, lines: bufio.NewScanner(response.Body), token: by.name}
	var start values
	m.listener.next(&start)
	m.equal("start event", start, m.values)
}
