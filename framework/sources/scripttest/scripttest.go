// Package scripttest runs a script's tests, which are the global functions named test_*. Each test runs in its own VM,
// against its own in-memory objects, under the same limits as a call. No real station is involved: nothing is read from
// storage, committed, logged or sent.
package scripttest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Size limits, in bytes, that keep a report small enough to send in one piece.
const (
	maxLog     = 64 << 10 // the log of one test
	maxDetails = 1 << 20  // the reasons, tracebacks and logs of all tests
	maxReason  = 256      // each reason once maxDetails is used up
)

// Options configures the environment of the tests.
type Options struct {
	Object  id.Object
	Station id.Station
	Version uint64         // source version
	Limits  kernel.Limits  // limits of the in-memory object
	Only    *regexp.Regexp // if not nil, only tests with matching names run
	Pass    func()         // if not nil, called periodically to yield to other scripts
	Serve   ServeFunc      // serves test.request
	Others  Objects        // the objects that the script may call; an entry for Object is ignored
}

// Objects holds scripts by object ID.
type Objects map[id.Object]Script

// Script is the script of an object that a test may call.
type Script struct {
	Version uint64
	Load    func(pass func()) (*luahost.VM, error) // returns a new VM; pass is Options.Pass
}

// Run runs a script's tests in source order. load must return a new VM each time. When the context's deadline passes,
// the current test is stopped and the remaining tests fail without running.
//
// If the first load fails, Run returns that error. It returns errs.Source if there are too many tests, errs.Internal for
// a VM fault, and an error wrapping the context's cause if ctx is canceled.
func Run(ctx context.Context, load func() (*luahost.VM, error), o Options) (Report, error) {
	report := Report{Object: o.Object}
	names, err := list(load)
	if err != nil {
		return report, err
	}
	left := maxDetails
	for _, name := range names {
		if o.Only != nil && !o.Only.MatchString(name) {
			continue
		}
		if o.Pass != nil {
			o.Pass()
		}
		result, err := one(ctx, load, o, name)
		if err != nil {
			return report, err
		}
		left -= bound(&result, left)
		report.Tests = append(report.Tests, result)
	}
	return report, nil
}

func list(load func() (*luahost.VM, error)) ([]string, error) {
	vm, err := load()
	if err != nil {
		return nil, err
	}
	defer vm.Close()
	return vm.Tests()
}

// one runs a single test. It returns only errors that are not the test's fault.
func one(ctx context.Context, load func() (*luahost.VM, error), o Options, name string) (Result, error) {
	result := Result{Name: name}
	if over(ctx) {
		return result, failed(ctx, &result, notRun())
	}
	vm, err := load()
	if err != nil {
		return result, failed(ctx, &result, err)
	}
	defer vm.Close()
	if over(ctx) { // loading used up the remaining time
		return result, failed(ctx, &result, notRun())
	}
	p, err := vm.Instances()
	if err != nil {
		return result, failed(ctx, &result, err)
	}
	if p != nil {
		o.Object = id.Object(instance.Prefix(o.Object) + testInstance)
	}
	s := newStation(load, o)
	begun := time.Now()
	if p != nil {
		err = s.objects[o.Object].CreateInstance(p)
	}
	if err := cmp.Or(err, s.migrate(ctx, vm, o.Object)); err != nil {
		result.Duration, result.Log = time.Since(begun), s.entries(0)
		return result, failed(ctx, &result, err)
	}
	object, request := s.begin(ctx, model.Call{
		Object: o.Object, Method: "GET", Path: "/objects/" + string(o.Object),
		RequestID: id.NewRequest(), Caller: id.Caller{Roles: []string{id.RoleOperator}},
	})
	migrationEntries := len(object.Entries())
	skipped, reason, err := vm.Test(ctx, object, request, name)
	if err == nil && s.written > MaxWritten { // objects.call returns the error as a response, which the test may have ignored
		err = errWritten
	}
	result.Duration = time.Since(begun)
	result.Log = s.entries(migrationEntries)
	switch {
	case err != nil:
		return result, failed(ctx, &result, err)
	case skipped:
		result.Outcome, result.Reason = Skipped, reason
	default:
		result.Outcome = Passed
	}
	return result, nil
}

// migrate runs a script's migrations as if the object were new. The migrations share the time limit of a single call.
func (s *station) migrate(ctx context.Context, vm *luahost.VM, object id.Object) error {
	if object.IsInstance() { // a new instance skips the migrations
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.Limits.Time)
	defer cancel()
	_, err := migration.Run(func(name string) ([]migration.Marker, error) {
		if name != "" && over(ctx) { // a short batch may finish without checking the time
			return nil, errs.New(errs.Timeout, "", "The migration %s did not finish in time on an empty object.", name)
		}
		c := model.MigrationCall(object, name)
		_, err := s.run(ctx, vm, c)
		return c.Batch.Pending, err
	})
	return err
}

// over reports whether ctx is done or its deadline has passed. Both are checked because the context's timer fires slightly
// after the deadline.
func over(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !time.Now().Before(deadline)
}

func notRun() *errs.Error {
	return errs.New(errs.Timeout, "not_run", "Not run: earlier tests used up the time limit.")
}

// failed records err as the test's failure. If the test is not at fault, the function returns an error instead.
func failed(ctx context.Context, result *Result, err error) error {
	e := errs.From(err)
	if errors.Is(ctx.Err(), context.Canceled) {
		return errs.Wrap(errs.Unavailable, "scripttest.Run", context.Cause(ctx), "The tests were stopped.")
	}
	if e.Kind == errs.Internal {
		return err
	}
	result.Outcome, result.Reason, result.Code = Failed, e.Text(), e.CodeOf()
	result.Line, result.Traceback = e.Line, e.Traceback
	switch {
	case e.Body != nil:
		result.Reason = fmt.Sprintf("fail(%d): %s", e.HTTPStatus(), e.Text())
	case e.Kind == errs.Refused:
		result.Reason = fmt.Sprintf("fail(%d, %q): %s", e.HTTPStatus(), e.CodeOf(), e.Text())
	}
	return nil
}

// bound truncates a result to the space left in the report, and returns the number of bytes used. It keeps the end of
// the log, which is the most useful part.
func bound(r *Result, left int) int {
	used := len(r.Reason) + len(r.Traceback)
	if used > left {
		r.Reason, r.Traceback = textutil.Clip(r.Reason, maxReason), ""
		used = left
	}
	room, first := min(maxLog, left-used), len(r.Log)
	for first > 0 {
		e := r.Log[first-1]
		n := len(e.Message) + len(e.Fields) + entryOverhead
		if n > room {
			break
		}
		room, used, first = room-n, used+n, first-1
	}
	r.Log, r.Omitted = slices.Clone(r.Log[first:]), first // a subslice would keep the omitted entries in memory
	return used
}

// entryOverhead is the size of a log entry in a report, excluding its message and fields.
const entryOverhead = 96
