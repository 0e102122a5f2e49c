package clustertest

import (
	"context"
	"encoding/json"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// inMemory is a Memory as a plugin, with a fault or none.
type inMemory struct {
	cluster.Store
	folders *sync.Map // of *Memory
	fault   func(cluster.Store) cluster.Store
}

func (*inMemory) Info() plugin.Info { return plugin.Info{Name: "memory", Kind: plugin.Cluster} }

func (m *inMemory) Configure(_ context.Context, c plugin.Config) error {
	if len(c.Options) > 0 {
		return errs.New(errs.Invalid, "", "There are no options: %v.", c.Options)
	}
	memory, _ := m.folders.LoadOrStore(c.DataDir, NewMemory())
	m.Store = m.fault(memory.(*Memory).Station())
	return nil
}

func (*inMemory) Health(context.Context) plugin.Health    { return plugin.Health{OK: true} }
func (*inMemory) Metrics(context.Context) []plugin.Metric { return nil }
func (*inMemory) Close(context.Context) error             { return nil }

func maker(fault func(cluster.Store) cluster.Store) func(*testing.T) cluster.Cluster {
	var folders sync.Map
	return func(*testing.T) cluster.Cluster { return &inMemory{folders: &folders, fault: fault} }
}

func TestMemoryKeepsTheContract(t *testing.T) {
	Test(t, maker(func(s cluster.Store) cluster.Store { return s }))
}

// changes is a store with a fault in what it is asked to change.
type changes struct {
	cluster.Store
	fault func(*cluster.Change)
}

func (s changes) Change(ctx context.Context, c cluster.Change) (cluster.Changed, error) {
	s.fault(&c)
	return s.Store.Change(ctx, c)
}

// watches is a store with a fault in what it asks for.
type watches struct {
	cluster.Store
	fault func(after uint64) uint64
}

func (s watches) Watch(ctx context.Context, after uint64) (cluster.News, error) {
	return s.Store.Watch(ctx, s.fault(after))
}

// verdict is a test that may fail.
type verdict struct {
	testing.TB
	failed atomic.Bool
}

func (v *verdict) Errorf(string, ...any) { v.failed.Store(true) }

func (v *verdict) Fatalf(string, ...any) {
	v.failed.Store(true)
	runtime.Goexit()
}

// TestFaults: each law finds a store that breaks it.
func TestFaults(t *testing.T) {
	asked := 0
	for _, c := range []struct {
		law   string
		fault func(cluster.Store) cluster.Store
	}{
		{"Changes", func(s cluster.Store) cluster.Store { return changes{s, func(c *cluster.Change) { c.If = nil }} }},
		{"Changes", func(s cluster.Store) cluster.Store { // of who asks again
			return changes{s, func(c *cluster.Change) { asked++; c.ID += strings.Repeat("x", asked) }}
		}},
		{"Changes", func(s cluster.Store) cluster.Store { // of deletions
			return changes{s, func(c *cluster.Change) {
				for key, value := range c.Put {
					if string(value) == "null" {
						c.Put = map[string]json.RawMessage{key + "-": value}
					}
				}
			}}
		}},
		{"Invalid", func(s cluster.Store) cluster.Store {
			return changes{s, func(c *cluster.Change) { c.ID = "x" + c.ID[:min(len(c.ID), 60)] }}
		}},
		{"Watch", func(s cluster.Store) cluster.Store { return watches{s, func(uint64) uint64 { return 0 }} }},
		{"Reopen", func(cluster.Store) cluster.Store { return NewMemory().Station() }},
	} {
		fresh := maker(c.fault)
		s := newSubject(t, func() cluster.Cluster { return fresh(t) })
		s.change(put("first", "first", "1"))
		for _, l := range laws {
			if l.name != c.law {
				continue
			}
			v := &verdict{TB: t}
			s.TB = v
			var done sync.WaitGroup
			done.Go(func() { l.check(s) })
			done.Wait()
			if !v.failed.Load() {
				t.Errorf("the law %s holds for a store that breaks it", c.law)
			}
		}
	}
}
