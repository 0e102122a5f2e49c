// Package scripttest runs a script's tests, which are the global functions named test_*. Each test runs in its own VM,
// on its own kernel with empty in-memory storage. The station's data is never read or changed, and nothing is sent.
package scripttest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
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
	Limits  kernel.Limits  // limits of the test's kernel
	Only    *regexp.Regexp // if not nil, only tests with matching names run
	Pass    func()         // if not nil, called periodically to yield to other scripts
	Serve   ServeFunc      // serves test.request
	Others  Objects        // the objects that the script may call; an entry for Object is ignored

	InstanceRate int // as in instances.Options.Rate; 0 means the default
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
	scripts := newScripts(load, o)
	defer scripts.close()
	vm, err := scripts.tested.declarations()
	if err != nil {
		return report, err
	}
	names, err := vm.Tests()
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
		result, err := one(ctx, scripts, name)
		if err != nil {
			return report, err
		}
		left -= bound(&result, left)
		report.Tests = append(report.Tests, result)
	}
	return report, nil
}

// one runs a single test. It returns only errors that are not the test's fault.
func one(ctx context.Context, scripts *scripts, name string) (Result, error) {
	result := Result{Name: name}
	if over(ctx) {
		return result, failed(ctx, &result, notRun())
	}
	vm, err := scripts.tested.load()
	if err != nil {
		return result, failed(ctx, &result, err)
	}
	defer vm.Close()
	if over(ctx) { // loading used up the remaining time
		return result, failed(ctx, &result, notRun())
	}
	begun := time.Now()
	s, err := newStation(ctx, scripts, vm)
	if err != nil {
		return result, failed(ctx, &result, err)
	}
	defer s.close()
	skipped, reason, err := s.run(vm, name)
	result.Duration, result.Log = time.Since(begun), s.log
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
