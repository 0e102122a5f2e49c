package deploy

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scripttest"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Check is a kind of check.
type Check string

// The kinds of checks. These values appear in the API.
const (
	LoadCheck      Check = "load"
	DataCheck      Check = "data" // force overrides it
	TestCheck      Check = "test"
	MigrationCheck Check = "migration"
)

// Limits on the problems in a plan.
const (
	maxProblems    = 100
	maxProblemText = 2048 // bytes
)

// Problem is a failed check.
type Problem struct {
	Check   Check
	Object  id.Object
	Path    string // the file that Line refers to
	Line    int    // 0 if unknown
	Name    string // the test or migration
	Message string
}

// String returns the problem in the form FILE:LINE: NAME: MESSAGE.
func (p *Problem) String() string {
	text := p.Path
	if p.Line > 0 {
		text += fmt.Sprintf(":%d", p.Line)
	}
	if p.Name != "" {
		text += ": " + p.Name
	}
	return text + ": " + p.Message
}

// addProblem records a failed check. If the message starts with a file name and line number, that location is used instead of the step's
// path and the line argument.
func (p *Plan) addProblem(check Check, s *sources.Step, name, message string, line int) {
	p.ProblemCount++
	if len(p.Problems) == maxProblems {
		return
	}
	file, placed, message := luahost.SplitPosition(message)
	p.Problems = append(p.Problems, Problem{
		Check:   check,
		Object:  s.Object,
		Path:    cmp.Or(file, s.Path),
		Line:    cmp.Or(placed, line),
		Name:    name,
		Message: textutil.Clip(message, maxProblemText),
	})
}

// test runs a plan's tests. All of the plan's scripts must have loaded. A rollback skips the tests: its scripts have been in service
// before, and a failing test must not block an operator who is trying to recover from a problem.
func (m *Manager) test(ctx context.Context, p *Plan) error {
	objects := m.Sources.Runner.TestObjects("", p.steps) // a deployment needs a token for the whole station
	for i := range p.steps {
		s := &p.steps[i]
		if s.Script == nil || p.request.Rollback {
			continue
		}
		if err := m.runTests(ctx, p, s, objects); err != nil {
			return err
		}
	}
	return nil
}

func (m *Manager) runTests(ctx context.Context, p *Plan, s *sources.Step, objects scripttest.Objects) error {
	report, err := m.Sources.Runner.TestScript(ctx, s.Served, objects)
	if errs.Is(err, errs.Source) {
		p.addProblem(TestCheck, s, "", errs.From(err).Text(), errs.From(err).Line)
		return nil
	}
	if err != nil {
		return err
	}
	p.Passed += report.Count(scripttest.Passed)
	p.Failed += report.Count(scripttest.Failed)
	p.Skipped += report.Count(scripttest.Skipped)
	for _, t := range report.Tests {
		if t.Outcome == scripttest.Failed {
			p.addProblem(TestCheck, s, t.Name, t.Reason, t.Line)
		}
	}
	return nil
}

// passedTime is how long a plan's check results remain valid. They expire because the data used for the migration dry runs keeps changing.
const passedTime = 5 * time.Minute

// passed identifies the last plan that passed its checks on this station.
type passed struct {
	planID    string
	forecasts []*sources.Forecast // for each step
	at        time.Time
}

func (m *Manager) setPassed(p *Plan) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.passed = passed{planID: p.ID, at: time.Now()}
	for _, s := range p.steps {
		m.passed.forecasts = append(m.passed.forecasts, s.Forecast)
	}
}

// reusePassed reports whether the requested plan has recently passed its checks. If so, it sets the forecasts that they made.
func (m *Manager) reusePassed(p *Plan) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.passed.planID != p.request.PlanID || time.Since(m.passed.at) >= passedTime {
		return false
	}
	for i, f := range m.passed.forecasts {
		p.steps[i].Forecast = f
	}
	return true
}
