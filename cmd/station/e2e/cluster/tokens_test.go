//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestTokensInCluster checks that a token and its console login work immediately on every station, and that revoking the token invalidates
// both and closes their streams on every station.
//
//nolint:bodyclose // open registers a cleanup for each response
func TestTokensInCluster(t *testing.T) {
	t.Parallel()
	const domain = "station.example.com"
	c := stationtest.NewCluster(t, 2, "STATION_DOMAIN="+domain)
	home := c.Members[0]

	// The third station has an admin token that was created before it joined the cluster.
	third := &stationtest.Member{ID: "station3", Dir: t.TempDir(), Address: stationtest.FreeAddress(t), Join: home.Advertised}
	third.Advertised = third.Address
	if err := os.Mkdir(third.Scripts(), 0o755); err != nil {
		t.Fatal(err)
	}
	alone := stationtest.Launch(t, stationtest.ServeCommand(t, third.Scripts(), filepath.Join(third.Dir, "data")))
	var foreign, created struct{ Secret string }
	body := alone.Fetch(http.MethodPost, "/api/tokens", strings.NewReader(`{"name": "old", "can": ["admin"]}`), http.StatusCreated)
	if err := json.Unmarshal(body, &foreign); err != nil {
		t.Fatal(err)
	}
	alone.Shutdown()
	c.Members = append(c.Members, third)
	c.Start(t, third)
	c.AwaitAllVoting(t)

	const source = `function GET() return events.subscribe("news", {}) end; function POST() return "ok" end`
	c.SaveSource(t, home, "news", source)
	c.AwaitSource(t, "news", source, 1)
	c.Move(t, "news", home)
	c.AwaitServing(t, home, "news")

	client := stationtest.OneShotClient()
	open := func(m *stationtest.Member, method, path, body string, header http.Header, want int) *http.Response {
		t.Helper()
		var response *http.Response
		testenv.Until(t, "the cluster responds in time", func() bool {
			r, err := http.NewRequestWithContext(t.Context(), method, m.URL+path, strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			r.Host, r.Header = domain, header
			began := time.Now()
			if response, err = client.Do(r); err != nil {
				t.Fatal(err)
			}
			stream := response.Body
			t.Cleanup(func() { _ = stream.Close() }) // nothing to do if closing fails
			// A station waits at most one second for a new token to be replicated to it, and then responds with 401. Retry in that case.
			gaveUp := response.StatusCode == http.StatusUnauthorized && time.Since(began) >= time.Second
			return response.StatusCode == want || !gaveUp && response.StatusCode < http.StatusBadGateway
		})
		if response.StatusCode != want {
			t.Fatalf("%s %s on %s: got %d, want %d", method, path, m.ID, response.StatusCode, want)
		}
		return response
	}

	// revoke revokes the token. It also counts as a success if the token is already gone, since an earlier attempt with an unknown outcome
	// may have removed it.
	revoke := func() bool {
		status := c.Request(http.MethodDelete, c.Members[1], "/api/tokens/ann", "").Status
		return status == http.StatusOK || status == http.StatusNotFound
	}
	var result stationtest.Result
	testenv.Until(t, "the token is created", func() bool {
		result = c.Request(http.MethodPost, c.Members[1], "/api/tokens", `{"name": "ann", "can": ["call", "write"], "only": "news"}`)
		if result.Status == http.StatusConflict { // an attempt that timed out has created it
			revoke()
		}
		return result.Status == http.StatusCreated
	})
	if err := json.Unmarshal([]byte(result.Body), &created); err != nil {
		t.Fatalf("creating a token: %d %s", result.Status, result.Body)
	}
	bearer := http.Header{"Authorization": {"Bearer " + created.Secret}}
	session := http.Header{"Sec-Fetch-Site": {"same-origin"}}
	login := open(c.Members[2], http.MethodPost, "/api/login", `{"token": "`+created.Secret+`"}`, session, http.StatusOK)
	session.Set("Cookie", login.Cookies()[0].Name+"="+login.Cookies()[0].Value)

	var streams []*http.Response
	for _, m := range c.Members {
		open(m, http.MethodGet, "/api/me", "", http.Header{"Authorization": {"Bearer " + foreign.Secret}}, http.StatusUnauthorized)
		open(m, http.MethodPut, "/api/objects/news/state?key=k", "1", session, http.StatusOK)
		open(m, http.MethodPost, "/api/objects/news/calls", "{}", bearer, http.StatusForbidden)
		streams = append(streams,
			open(m, http.MethodGet, "/objects/news", "", bearer, http.StatusOK),
			open(m, http.MethodGet, "/api/changes?logs=true", "", session, http.StatusOK))
	}

	testenv.Until(t, "the token is revoked", revoke)
	revoked := time.Now()
	for _, stream := range streams {
		timer := time.AfterFunc(stationtest.Patience, func() { _ = stream.Body.Close() }) // interrupts the read
		_, _ = io.Copy(io.Discard, stream.Body)                                           // a forwarded stream is aborted
		if !timer.Stop() {
			t.Fatalf("the stream %s outlived its token", stream.Request.URL)
		}
	}
	stationtest.Within(t, "ending all streams", time.Since(revoked), 2*time.Second)
	for _, m := range c.Members {
		open(m, http.MethodGet, "/api/me", "", bearer, http.StatusUnauthorized)
		open(m, http.MethodGet, "/api/me", "", session, http.StatusUnauthorized)
	}
}

// TestFounderKilledAtFirstStart kills the station that founds a new cluster as soon as it has started Raft. The tokens that were created on
// that station must still become the cluster's tokens.
func TestFounderKilledAtFirstStart(t *testing.T) {
	t.Parallel()
	founder := &stationtest.Member{ID: "station1", Dir: t.TempDir(), Address: stationtest.FreeAddress(t)}
	founder.Advertised = founder.Address
	if err := os.Mkdir(founder.Scripts(), 0o755); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(founder.Dir, "data")
	alone := stationtest.Launch(t, stationtest.ServeCommand(t, founder.Scripts(), data))
	alone.Fetch(http.MethodPost, "/api/tokens", strings.NewReader(`{"name": "ann", "can": ["admin"]}`), http.StatusCreated)
	alone.Shutdown()

	cmd := stationtest.ServeCommand(t, founder.Scripts(), data)
	cmd.Args = append(cmd.Args, "--cluster-listen", founder.Address, "--join-token", "the-token-of-these-tests")
	first, _, err := stationtest.Spawn(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(first.Kill)
	testenv.Until(t, "the station has started Raft", func() bool {
		identity, err := os.ReadFile(filepath.Join(data, "cluster", "station.json"))
		return err == nil && !strings.Contains(string(identity), `"next"`)
	})
	first.Kill()

	c := &stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), Members: []*stationtest.Member{founder}}
	c.Start(t, founder)
	listed := c.Retry(t, http.MethodGet, founder, "/api/tokens", "")
	if !strings.Contains(listed.Body, `"ann"`) {
		t.Errorf("got the tokens %s, want the founder's token", listed.Body)
	}
}
