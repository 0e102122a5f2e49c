package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

type memoryStore struct{ storagetest.Queued }

func (*memoryStore) Up() bool { return true }

type noPlugins struct{}

func (noPlugins) Plugins() []pluginhost.Status                { return nil }
func (noPlugins) Reports(context.Context) []pluginhost.Report { return nil }

// TestNoEffectsWithoutLease checks that a station causes no side effects after losing its lease. It simulates a station that has just
// resumed from a freeze: the lease has expired, but the components are still running.
func TestNoEffectsWithoutLease(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var requests, checks atomic.Int64
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer target.Close()
	dir := t.TempDir()
	script := fmt.Sprintf(`function GET() local _, err = http.fetch({ url = %q }) return err end
		function POST() http.send({ url = %[1]q }) end`, target.URL)
	must(os.WriteFile(filepath.Join(dir, "a.lua"), []byte(script), 0o600))

	c := setup{Config: config.Config{Station: "s1", Limits: config.DefaultLimits()}}
	c.Log = slog.New(slog.NewTextHandler(t.Output(), nil))
	c.Outgoing.Allow = []string{target.Listener.Addr().String()}
	aborted, abort := context.WithCancel(t.Context())
	abort()
	c.guard = &leaseGuard{aborted: aborted, valid: func() bool {
		checks.Add(1)
		return false
	}}
	c.Scripts = dir
	store := &memoryStore{storagetest.Queued{Storage: storagetest.NewMemory().Open(t, plugin.Config{Station: "s1", DataDir: "d"})}}
	served := withLosses(&c, store)
	s, err := open(t.Context(), c, served, noPlugins{})
	must(err)
	defer s.Close()
	call := func(method string) string {
		result, err := s.Kernel.Invoke(t.Context(), model.Call{
			Object: "a", Method: method, Route: "/", Caller: id.Caller{Roles: []string{id.RoleOperator}},
		})
		must(err)
		return string(result.Body)
	}

	if got := call("GET"); !strings.Contains(got, errNotActive.Error()) {
		t.Errorf("http.fetch returned the error %q, want %q", got, errNotActive)
	}
	if _, err := s.BackupSchedule.Create(t.Context(), io.Discard); !errors.Is(err, errNotActive) {
		t.Errorf("a scheduled backup returned %v, want %v", err, errNotActive)
	}
	before := checks.Load()
	call("POST")
	testenv.Until(t, "the scheduler looks at the job", func() bool { return checks.Load() != before || requests.Load() > 0 })
	s.stopJobs() // waits for a request that has started
	if n := requests.Load(); n != 0 {
		t.Errorf("the station sent %d requests", n)
	}
}

func TestRequestIsCanceledWhenTermEnds(t *testing.T) {
	aborted, abort := context.WithCancel(t.Context())
	defer abort()
	target := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		abort()
		select {
		case <-r.Context().Done():
		case <-time.After(30 * time.Second): // less than the client's time limit, so the request succeeds
		}
	}))
	defer target.Close()
	client, err := outgoing.New(outgoing.Settings{Allow: []string{target.Listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	sender := guardedSender{&leaseGuard{valid: func() bool { return true }, aborted: aborted}, client}
	response := sender.Do(t.Context(), &outgoing.Request{Method: "GET", URL: outgoing.Plain(target.URL)})
	if aborted.Err() == nil || response.Error == "" {
		t.Errorf("got %+v, want a request that arrives and is then canceled", response)
	}
}

// TestRefusalWaitsForStorageToStop checks that a request that was never sent cannot be stored as a failed attempt.
func TestRefusalWaitsForStorageToStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		aborted, abort := context.WithTimeout(t.Context(), time.Second)
		defer abort()
		sender := guardedSender{guard: &leaseGuard{valid: func() bool { return false }, aborted: aborted}}
		err := sender.Mail(t.Context(), &outgoing.Mail{}, "id")
		if !errors.Is(err, errNotActive) || aborted.Err() == nil {
			t.Errorf("got %v, want %v once storage has stopped (stopped: %v)", err, errNotActive, aborted.Err() != nil)
		}
	})
}
