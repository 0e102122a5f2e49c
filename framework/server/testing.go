package server

import (
	"cmp"
	"context"
	"time"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/framework/sources/scripttest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// What tests may take of a station that serves.
const (
	TestRuns = 2                // scripts whose tests run at the same time
	TestTime = 30 * time.Second // all tests of one script, waiting included
)

// Test runs the tests of the script that an object runs, beside its calls: nothing of the object is read or changed.
// Tests that fail are no error.
func (h *Host) Test(ctx context.Context, object id.Object) (scripttest.Report, error) {
	s, err := h.objects.Find(object)
	if err != nil {
		return scripttest.Report{}, err
	}
	return h.test(ctx, s)
}

// TestDraft is Test for a source that is not saved. Errors are those of a save, too.
func (h *Host) TestDraft(ctx context.Context, p sources.Publication) (scripttest.Report, error) {
	s, err := h.draft(ctx, p)
	if err != nil {
		return scripttest.Report{}, err
	}
	return h.test(ctx, s)
}

// draft gives what an object would run if a publication were saved.
func (h *Host) draft(ctx context.Context, p sources.Publication) (s sources.Served, err error) {
	waited := h.dispatch.Occupy(ctx, func(func()) { s, err = h.objects.Draft(ctx, p) })
	return s, cmp.Or(waited, err)
}

func (h *Host) test(ctx context.Context, s sources.Served) (scripttest.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, TestTime)
	defer cancel()
	select {
	case h.testing <- struct{}{}:
		defer func() { <-h.testing }()
	case <-ctx.Done():
		e := errs.Wrap(errs.Busy, "kernel.Test", ctx.Err(), "The tests of %d other scripts are running; try again later.", TestRuns)
		e.RetryAfter = time.Second
		return scripttest.Report{}, e
	}
	var report scripttest.Report
	var err error
	waited := h.dispatch.Occupy(ctx, func(pass func()) {
		load := func() (*luahost.VM, error) { return s.Script.Load(pass) }
		report, err = scripttest.Run(ctx, load, scripttest.Options{
			Object: s.Object, Station: h.station, Version: s.Version, Limits: h.dispatch.Limits, Pass: pass,
		})
	})
	if waited != nil {
		return scripttest.Report{}, waited
	}
	return report, err
}
