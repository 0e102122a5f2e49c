package deploy

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestRegistry checks deployments on a cluster member that records them in the registry but never puts their sources into service.
func TestRegistry(t *testing.T) {
	r, err := registry.Open(registry.Options{
		Store:   clustertest.NewMemory().Station(),
		Station: "here",
		File:    filepath.Join(t.TempDir(), "registry"),
		Log:     slog.New(slog.DiscardHandler),
		Active:  func(id.Station) bool { return true },
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { r.Run(ctx) })
	defer running.Wait()
	defer cancel()
	m := New(Options{Registry: r, Sources: sources.New(sources.Options{Registry: r})})
	release := func(last uint64, objects ...id.Object) error {
		d := &Deployment{Number: last + 1, Time: time.Now().Add(-time.Minute)}
		var all []registry.Source
		for _, object := range objects {
			all = append(all, registry.Source{Object: object, Version: registry.Version{Number: 1, Hash: "hash", Path: "a.lua"}})
			d.Changes = append(d.Changes, Change{Object: object, Action: Create, After: 1})
		}
		return r.Release(ctx, all, (&Plan{state: state{Last: last}}).record(d))
	}
	if err := release(0, "a"); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{"another deployment": release(0, "b"), "a taken version number": release(1, "b", "a")} {
		if _, stored := r.Source("b"); !errs.Is(err, errs.Conflict) || stored {
			t.Errorf("after %s: got %v; part of the release was stored: %t", what, err, stored)
		}
	}
	if all, err := m.List(); err != nil || len(all) != 1 || !all[0].Unfinished {
		t.Errorf("got the deployments %+v (%v), want one that is unfinished", all, err)
	}
	if got := m.HealthReasons(ctx); len(got) != 1 || !strings.Contains(got[0].Problem, "Deployment 1 was recorded but has not finished") {
		t.Errorf("got the health problems %+v", got)
	}
}

// TestUnappliedSave checks that health reports a member that keeps running old code after a save, which records no deployment.
func TestUnappliedSave(t *testing.T) { testenv.Bubble(t, testUnappliedSave) }

func testUnappliedSave(t *testing.T) {
	s := workspacetest.NewServerCluster(t, clustertest.NewMemory(), 2, "a.lua", `function GET() return "one" end`)
	member := s[1]
	member.Expect("a", "one")
	m := New(Options{Registry: member.Registry, Sources: member.Manager})
	member.Before.Store(workspacetest.OnSave("a", func(storage.Commit) error { return errs.New(errs.Unavailable, "", "Storage failed.") }))
	s[0].Must(s[0].Put("a", `function GET() return "two" end`))
	testenv.Until(t, "health names the object", func() bool {
		got := m.HealthReasons(t.Context())
		return len(got) == 1 && strings.Contains(got[0].Problem, `"a"`)
	})
	member.Before.Store(nil)
	testenv.Until(t, "the problem is resolved", func() bool { return len(m.HealthReasons(t.Context())) == 0 })
}
