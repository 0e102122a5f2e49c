package clustertest

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// inMemory adapts Memory to the plugin interface. The fault function wraps the underlying store.
type inMemory struct {
	cluster.Store
	cluster.Voters
	dir     string
	opened  bool
	folders *sync.Map // maps data folders to *Memory
	fault   func(cluster.Store) cluster.Store
}

func (*inMemory) Info() plugin.Info { return plugin.Info{Name: "memory", Kind: plugin.Cluster} }

func (m *inMemory) Configure(_ context.Context, c plugin.Config) error {
	if len(c.Options) > 0 {
		return errs.New(errs.Invalid, "", "This plugin has no options, but got %v.", c.Options)
	}
	memory, _ := m.folders.LoadOrStore(c.DataDir, NewMemory())
	m.Store = m.fault(memory.(*Memory).Station())
	m.dir = c.DataDir
	return nil
}

func (m *inMemory) Open(context.Context, cluster.Open) error {
	m.opened = true
	return os.WriteFile(filepath.Join(m.dir, "opened"), nil, 0o600)
}

func (m *inMemory) Change(ctx context.Context, c cluster.Change) (cluster.Changed, error) {
	if !m.opened {
		return cluster.Changed{}, errs.New(errs.Unavailable, "", "The store is not open.")
	}
	return m.Store.Change(ctx, c)
}

func (*inMemory) Health(context.Context) plugin.Health    { return plugin.Health{OK: true} }
func (*inMemory) Metrics(context.Context) []plugin.Metric { return nil }
func (*inMemory) Close(context.Context) error             { return nil }

func maker(fault func(cluster.Store) cluster.Store) func(*testing.T) cluster.Cluster {
	var folders sync.Map
	return func(*testing.T) cluster.Cluster { return &inMemory{folders: &folders, fault: fault} }
}

func TestMemoryConformance(t *testing.T) {
	Test(t, maker(func(s cluster.Store) cluster.Store { return s }))
}

// faultyChange is a store that alters each change before applying it.
type faultyChange struct {
	cluster.Store
	fault func(*cluster.Change)
}

func (s faultyChange) Change(ctx context.Context, c cluster.Change) (cluster.Changed, error) {
	s.fault(&c)
	return s.Store.Change(ctx, c)
}

// faultyWatch is a store that alters the revision passed to Watch.
type faultyWatch struct {
	cluster.Store
	fault func(after uint64) uint64
}

func (s faultyWatch) Watch(ctx context.Context, after uint64) (cluster.Delta, error) {
	return s.Store.Watch(ctx, s.fault(after))
}

// recorder records a failure instead of failing the test.
type recorder struct {
	testing.TB
	failed atomic.Bool
}

func (v *recorder) Errorf(string, ...any) { v.failed.Store(true) }

func (v *recorder) Fatalf(string, ...any) {
	v.failed.Store(true)
	runtime.Goexit()
}

// TestFaults checks that the suite detects stores that violate the contract.
func TestFaults(t *testing.T) {
	calls := 0
	for _, c := range []struct {
		check string
		fault func(cluster.Store) cluster.Store
	}{
		{"Changes", func(s cluster.Store) cluster.Store { return faultyChange{s, func(c *cluster.Change) { c.If = nil }} }},
		{"Changes", func(s cluster.Store) cluster.Store { // applies a retry as a new change
			return faultyChange{s, func(c *cluster.Change) { calls++; c.ID += strings.Repeat("x", calls) }}
		}},
		{"Changes", func(s cluster.Store) cluster.Store { // loses deletions
			return faultyChange{s, func(c *cluster.Change) {
				for key, value := range c.Put {
					if string(value) == "null" {
						c.Put = map[string]json.RawMessage{key + "-": value}
					}
				}
			}}
		}},
		{"Invalid", func(s cluster.Store) cluster.Store {
			return faultyChange{s, func(c *cluster.Change) { c.ID = "x" + c.ID[:min(len(c.ID), 60)] }}
		}},
		{"Watch", func(s cluster.Store) cluster.Store { return faultyWatch{s, func(uint64) uint64 { return 0 }} }},
		{"Reopen", func(cluster.Store) cluster.Store { return NewMemory().Station() }},
	} {
		fresh := maker(c.fault)
		s := newSubject(t, func() cluster.Cluster { return fresh(t) })
		s.change(put("first", "first", "1"))
		for _, check := range checks {
			if check.name != c.check {
				continue
			}
			v := &recorder{TB: t}
			s.TB = v
			var done sync.WaitGroup
			done.Go(func() { check.run(s) })
			done.Wait()
			if !v.failed.Load() {
				t.Errorf("check %s passed on a faulty store", c.check)
			}
		}
	}
}
