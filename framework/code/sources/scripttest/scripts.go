package scripttest

import (
	"context"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/sorted"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/id"
)

// scripts holds the scripts that the tests of one Run share.
type scripts struct {
	Options
	names  sorted.Map[id.Object, struct{}]
	tested *script

	mu     sync.Mutex
	used   map[id.Object]*script
	loaded []*luahost.VM // see script.declarations
}

// script is a script that a test has used.
type script struct {
	version      uint64
	load         func() (*luahost.VM, error)
	declarations func() (*luahost.VM, error) // returns a shared VM that runs no calls
	policy       func() (*instance.Policy, error)
}

func newScripts(load func() (*luahost.VM, error), o Options) *scripts {
	all := &scripts{Options: o, used: map[id.Object]*script{}, names: sorted.NewMap[id.Object, struct{}]()}
	for name := range o.Others {
		all.names.Set(name, struct{}{})
	}
	all.names.Set(o.Object, struct{}{})
	all.tested = all.add(o.Object, o.Version, load)
	return all
}

// find returns a script, or nil if the tests cannot call it.
func (all *scripts) find(name id.Object) *script {
	all.mu.Lock()
	defer all.mu.Unlock()
	if other, ok := all.Others[name]; ok && all.used[name] == nil {
		all.add(name, other.Version, func() (*luahost.VM, error) { return other.Load(all.Pass) })
	}
	return all.used[name]
}

func (all *scripts) add(name id.Object, version uint64, load func() (*luahost.VM, error)) *script {
	s := &script{version: version, load: load}
	s.declarations = sync.OnceValues(func() (*luahost.VM, error) {
		vm, err := load()
		if err == nil {
			all.mu.Lock()
			defer all.mu.Unlock()
			all.loaded = append(all.loaded, vm)
		}
		return vm, err
	})
	s.policy = sync.OnceValues(func() (*instance.Policy, error) {
		vm, err := s.declarations()
		if err != nil {
			return nil, err
		}
		return vm.Instances()
	})
	all.used[name] = s
	return s
}

func (all *scripts) close() {
	for _, vm := range all.loaded {
		vm.Close()
	}
}

// program is a script's kernel.Program on a test's station. It is also its own kernel.VM, because each call loads the script again.
type program struct {
	*script
	station *station
}

func (p program) NewVM(func()) (kernel.VM, error)      { return p, nil }
func (p program) Instances() (*instance.Policy, error) { return p.policy() }
func (program) HasSchedules() bool                     { return false }
func (program) Recorded() bool                         { return false }
func (program) History() *history.Policy               { return nil }
func (program) Size() int                              { return 0 }
func (program) Spend()                                 {}
func (program) Unchanged() bool                        { return false }
func (program) Spent() bool                            { return false }
func (program) Close()                                 {}

// Schedules implements kernel.VM. The schedules of other scripts do not run in a test.
func (p program) Schedules() ([]jobs.Schedule, error) {
	if p.script != p.station.scripts.tested {
		return nil, nil
	}
	vm, err := p.declarations()
	if err != nil {
		return nil, err
	}
	return vm.Schedules()
}

// Call implements kernel.VM.
func (p program) Call(_ context.Context, o model.Object, r model.Request) (model.Result, error) {
	s := p.station
	if s.beginning {
		s.opened <- o
		<-s.finish
		return model.Result{}, nil
	}
	outer, before, began := s.running, s.scripted, time.Now()
	s.running = append(s.running, r.Call.Object)
	defer func() { s.running, s.scripted = outer, before+time.Since(began) }()
	if r.Call.Object == s.call.Object {
		s.own.Object = o
		defer func() { s.own.Object = nil }()
		if r.Call.Job != nil || r.Call.Message != nil { // they share the test function's variables
			return model.Result{}, s.test.Script.RunJob(r.Call)
		}
	}
	vm, err := p.load()
	if err != nil {
		return model.Result{}, err
	}
	defer vm.Close()
	r.Test, r.Yield, r.Wait = &s.test, s.scripts.Pass, nil // no other call is waiting, so there is no reason to detach
	return vm.Call(s.ctx, o, r)
}
