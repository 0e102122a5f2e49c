package sources

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/code/sources/scripttest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Limits on running script tests on a live station.
const (
	TestRuns = 2                // number of scripts whose tests may run concurrently
	TestTime = 30 * time.Second // time limit for all tests of one script, including time spent waiting to start
)

// Runner runs tests and dry runs, on live scripts or on drafts. It changes nothing.
type Runner struct {
	m                 *Manager
	testRuns, dryRuns chan struct{} // semaphores
}

// Test runs the tests of a module or of an object's current script, without reading or changing the object. Failed tests appear in
// the report, not in the error. The tests can call only the objects in scope.
func (r *Runner) Test(ctx context.Context, object id.Object, scope token.Scope) (scripttest.Report, error) {
	s, err := r.lookupWithTests(object)
	if err != nil {
		return scripttest.Report{}, err
	}
	return r.TestScript(ctx, s, r.TestObjects(scope, nil))
}

// Warnings returns the likely mistakes in a module or in an object's current script, or nil if there is no such source.
func (r *Runner) Warnings(object id.Object) []model.Warning {
	s, err := r.lookupWithTests(object)
	if err != nil {
		return nil
	}
	return s.Script.Warnings()
}

// lookupWithTests is like Lookup, but for a module it also sets Script so that the module's tests can run. See withTests.
func (r *Runner) lookupWithTests(object id.Object) (Served, error) {
	s, err := r.m.Lookup(object)
	if err != nil || s.Script != nil {
		return s, err
	}
	r.m.linking.RLock()
	defer r.m.linking.RUnlock()
	script, ok := r.m.moduleTests.Load(s.Path)
	if !ok {
		script, _ = r.m.moduleTests.LoadOrStore(s.Path, r.withTests(s, r.m.modules.newest).Script)
	}
	s.Script = script.(*Script)
	return s, nil
}

// TestDraft is like Test, but for an unsaved source. It can also return any error from Draft.
func (r *Runner) TestDraft(ctx context.Context, p Publication, scope token.Scope) (scripttest.Report, error) {
	load := r.loadDraft
	if IsModule(p.Object) {
		load = r.draftModule
	}
	s, err := load(ctx, p)
	if err != nil {
		return scripttest.Report{}, err
	}
	return r.TestScript(ctx, s, r.TestObjects(scope, nil))
}

// loadDraft calls Draft in a script slot.
func (r *Runner) loadDraft(ctx context.Context, p Publication) (s Served, err error) {
	waited := r.m.Kernel.Occupy(ctx, func(func()) { s, err = r.Draft(ctx, p) })
	return s, cmp.Or(waited, err)
}

// TestObjects returns the scripts of the objects in scope as they will be after the plan is applied. The plan may be nil.
func (r *Runner) TestObjects(scope token.Scope, plan Plan) scripttest.Objects {
	next := r.m.All()
	for i := range plan {
		next = append(next, plan[i].Served)
	}
	all := scripttest.Objects{}
	for _, s := range next {
		if s.Script == nil || !scope.Contains(s.Object) {
			delete(all, s.Object) // the plan may remove an object
			continue
		}
		all[s.Object] = scripttest.Script{Version: s.Version, Load: s.Script.Load}
	}
	return all
}

// Isolated returns a minimal Manager for serving a test's HTTP request. The Manager knows only the declarations of loaded scripts, and
// supports only the access checks and error pages that the API needs.
func Isolated(scripts map[id.Object]*luahost.VM) *Manager {
	o := New(Options{Log: slog.New(slog.DiscardHandler)})
	for script, vm := range scripts {
		s := Served{Source: model.Source{Object: script, Version: 1}, Shares: true}
		s.Script = &Script{mayHaveInstances: true, mayHaveMounts: true}
		s.Script.declared.Store(o.Access.Read(vm))
		policy, err := vm.Instances()
		s.Script.instances.Store(&instancesResult{policy, err})
		o.put(s)
	}
	return o
}

// TestScript is like Test, but accepts any script, such as the script of a Step. The tests can call the given objects.
func (r *Runner) TestScript(ctx context.Context, s Served, others scripttest.Objects) (scripttest.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, max(TestTime, s.Script.Limits.Time))
	defer cancel()
	select {
	case r.testRuns <- struct{}{}:
		defer func() { <-r.testRuns }()
	case <-ctx.Done():
		e := errs.Wrap(errs.Busy, "sources.Test", ctx.Err(), "Tests are already running for %d other scripts. Try again later.", TestRuns)
		e.RetryAfter = time.Second
		return scripttest.Report{}, e
	}
	var report scripttest.Report
	var err error
	waited := r.m.Kernel.Occupy(ctx, func(pass func()) {
		load := func() (*luahost.VM, error) { return s.Script.Load(pass) }
		report, err = scripttest.Run(ctx, load, scripttest.Options{
			Object: s.Object, Station: r.m.Kernel.Station, Version: s.Version, Limits: r.m.Kernel.Limits, Pass: pass,
			InstanceRate: r.m.InstanceRate, Serve: r.m.ServeTest, Others: others,
		})
		report.Warnings = s.Script.Warnings()
	})
	if waited != nil {
		return scripttest.Report{}, waited
	}
	return report, err
}
