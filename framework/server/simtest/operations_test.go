package simtest_test

import (
	"context"
	"math/rand"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/services/revert"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// feature is a part of the workload. Each history uses a random subset of the features (swarm testing). If all features were enabled at
// once, a history would rarely use one of them often enough to reach its edge cases.
type feature struct {
	changes    []change
	operations []string // see world.operate
}

// plainChanges are part of every history.
var plainChanges = []change{
	{Set: []string{"a"}}, {Set: []string{"b", "c"}}, {Set: []string{"d"}}, {Set: []string{"e"}},
	{Delete: []string{"e"}, Set: []string{"b", "c"}}, {Set: []string{"a", "e"}}, {Files: []string{"f"}, Set: []string{"d"}}, {},
}

var features = []feature{
	{changes: []change{
		{Set: []string{"session 1"}, TTL: 2}, {Set: []string{"session 1"}, TTL: 40}, {Set: []string{"session 2"}, TTL: 8},
		{Set: []string{"session 2"}, TTL: 600}, {Set: []string{"session 2"}}, {Delete: []string{"session 2"}},
	}},
	{operations: []string{"undo", "undo", "restore"}},
	{operations: []string{"erase"}, changes: []change{
		{Set: []string{secretKey}}, {Set: []string{secretKey}}, {Delete: []string{secretKey}},
		{Erase: true}, {Erase: true, Set: []string{secretKey}},
	}},
	{operations: []string{"deploy", "deploy"}, changes: []change{
		{Set: []string{"item 1", "item 2", "item 3"}}, {Set: []string{"item 1"}}, {Set: []string{"item 3"}},
	}},
	{operations: []string{"try", "listen"}, changes: []change{{Set: []string{"a", "session 1"}, Fail: true}}},
	{operations: []string{"create token", "log in", "revoke token", "verify tokens"}},
}

// addWorkload decides what each call in a plan changes, and replaces some of the calls with other operations. The calls are scheduled close
// to the faults, so the operations that replace them are too.
func addWorkload(r *rand.Rand, steps []step) {
	var changes []change
	var operations []string
	for _, f := range features {
		if r.Intn(2) == 0 {
			changes, operations = append(changes, f.changes...), append(operations, f.operations...)
		}
	}
	for i := range steps {
		s := &steps[i]
		if s.what != "call" {
			continue
		}
		s.change = plainChanges[r.Intn(len(plainChanges))]
		if len(changes) > 0 && r.Intn(3) > 0 {
			s.change = changes[r.Intn(len(changes))]
		}
		if r.Intn(20) < min(len(operations)+1, 8) && len(operations) > 0 {
			s.what, s.b = operations[r.Intn(len(operations))], r.Intn(12)
		}
	}
}

// operate performs a step on the step's station and reports whether the step is an operation rather than a fault. Only calls are retried.
func (w *world) operate(s step, number int) bool {
	at := w.stations[s.a]
	var err error
	switch s.what {
	case "call":
		w.client(s, number, 20, w.stations...)
		return true
	case "instance":
		w.callInstance(w.lives.requests[s.b], s.a)
		return true
	case "listen":
		at.listen(number)
		return true
	case "try":
		s.change.Call = number
		w.checker.neverCommits(number)
		err = at.sendToHome("try", tryRequest{Change: s.change, Draft: s.b%2 == 0})
	case "undo": // a recent step, which may not be a call
		err = at.sendToHome("revert", revertRequest{What: s.what, Target: number - 1 - s.b/2})
	case "restore":
		ago := time.Duration(s.b*s.b) * 300 * time.Millisecond
		err = at.sendToHome("revert", revertRequest{What: s.what, Target: int((time.Since(w.began) - ago).Milliseconds())})
	case "erase":
		err = at.sendToHome("revert", revertRequest{What: s.what, Target: number})
	case "deploy":
		err = at.deploy(releases()[s.b%len(releases())])
	case "create token", "log in", "revoke token", "verify tokens":
		err = at.useTokens(s, number)
	default:
		return false
	}
	w.tracef("%s: %s (step %d): %v", at.name, s.what, number, err)
	w.checker.responded(err)
	return true
}

// tryRequest requests a dry run of a call.
type tryRequest struct {
	Change change
	Draft  bool // run the newest release, with its migrations
}

func (r *run) try(ctx context.Context, q tryRequest) error {
	if r.plant == plantRealTry {
		return r.call(ctx, q.Change)
	}
	t := kernel.DryRun{Call: q.Change.modelCall()}
	if q.Draft {
		t.Draft = &program{release: releases()[len(releases())-1]}
	}
	return r.dispatch.Try(ctx, t).Err
}

// revertRequest requests an operation on the history.
type revertRequest struct {
	What   string // undo, restore or erase
	Target int    // the call to undo, or the time to restore in milliseconds since the history began
}

func (r *run) revert(ctx context.Context, q revertRequest) (err error) {
	by := revert.Author{RequestID: requestID(q.What, q.Target), Operator: "operator"}
	s := revert.Selection{MaxValue: 1 << 10}
	switch q.What {
	case "erase":
		_, err = r.reverter.Erase(ctx, object, secretKey, "", by)
		return err
	case "undo":
		s.Requests = []string{requestID("call", q.Target)}
	case "restore":
		s.To, s.SkipConflicts = r.restoreTime(q.Target), true // most restores conflict with a job or a ttl
		if r.plant == plantLateRestore {
			s.To = s.To.Add(2 * time.Second)
		}
	}
	_, _, err = r.reverter.Apply(ctx, object, s, by)
	return err
}

func (w *world) restoreTime(target int) time.Time {
	return w.began.Add(time.Duration(target) * time.Millisecond)
}

// deploy commits a release to the registry, as package deploy does. That package cannot run in the simulation because it watches the file
// system and holds mutexes while it waits, which stops the simulated clock. TestClusterProjectRandomFaults covers both that package and
// backups.
func (s *station) deploy(next release) error {
	r := s.now()
	if r == nil {
		return errDown
	}
	head, _ := r.registry.Source(object)
	version := registry.Version{Number: head.Version.Number + 1, Hash: storage.Hash(next.text), Text: next.text}
	return r.registry.Release(r.ctx, []registry.Source{{Object: object, Path: "o.lua", Version: version}}, nil)
}

var errDown = errs.New(errs.Unavailable, "", "The station is down.")

// serveNewest puts the registry's newest version into service if it is not the version already being served. It returns the version that is
// now in service.
func (r *run) serveNewest(serving uint64) uint64 {
	head, _ := r.registry.Source(object)
	version, next := max(1, head.Version.Number), releaseOf(head.Version.Hash)
	if version == serving {
		return serving
	}
	r.tracef("%s serves version %d with the migrations %v", r.name, version, next.migrations)
	r.checker.mu.Lock()
	r.checker.migrations[version] = next.migrations
	r.checker.mu.Unlock()
	if r.plant == plantNoMigration {
		next = releases()[0]
	}
	var p kernel.Program = &program{release: next}
	if r.lives != nil {
		p = r.lives.program
		r.instances.Serve(object, kernel.Source{Version: version, Program: p})
	}
	r.dispatch.Serve(object, kernel.Source{Version: version, Program: p})
	return version
}

// followSource puts each new version into service, as framework/code/sources does.
func (r *run) followSource(serving uint64) {
	pause(r.ctx, r.jitter("follow")) // a station can crash at the instant at which it starts
	for r.ctx.Err() == nil {
		if _, err := r.registry.Changed(r.ctx); err != nil {
			return
		}
		serving = r.serveNewest(serving)
	}
}
