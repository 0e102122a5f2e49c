package instances

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// PageSize is the number of instances that one call to Visit covers.
	PageSize = 100
	// MaxNamed is the number of refusals that a Summary names.
	MaxNamed = 10

	visitors = 4 // instances that are visited at once; few, so that calls keep most of the CPU
)

// Action changes one instance in its own transaction, and reports whether there was anything to change. It must do nothing if it has
// already been applied, so that an interrupted visit can be repeated.
type Action func(ctx context.Context, name id.Object) (changed bool, err error)

// Summary counts the outcomes of a visit.
type Summary struct {
	Changed   int       `json:"changed"`
	Unchanged int       `json:"unchanged"`
	Refused   int       `json:"refused"`
	Refusals  []Refusal `json:"refusals,omitzero"` // the first MaxNamed
}

// Refusal is an instance for which an Action failed.
type Refusal struct {
	Object id.Object `json:"object"`
	Error  string    `json:"error"`
}

// Visited returns the number of instances that s covers.
func (s *Summary) Visited() int { return s.Changed + s.Unchanged + s.Refused }

// Add adds the outcomes of a later page.
func (s *Summary) Add(page Summary) {
	s.Changed += page.Changed
	s.Unchanged += page.Unchanged
	s.Refused += page.Refused
	s.Refusals = append(s.Refusals, page.Refusals[:min(len(page.Refusals), MaxNamed-len(s.Refusals))]...)
}

// Visit applies an action to one page of the instances that a wildcard matches, starting after the given ID. next is the ID to
// continue after, or empty after the last page. The action's errors are counted in the summary; Visit itself fails only if storage cannot
// list the instances or ctx ends.
func (m *Manager) Visit(ctx context.Context, only instance.Selector, after id.Object, do Action) (s Summary, next id.Object, err error) {
	return m.visit(ctx, only, after, instance.Exists, do)
}

func (m *Manager) visit(
	ctx context.Context, only instance.Selector, after id.Object, includes func(storage.ObjectInfo) bool, do Action,
) (s Summary, next id.Object, err error) {
	prefix, _ := only.Stem()
	page, err := m.Directory().Objects(ctx, storage.ObjectsQuery{Prefix: string(prefix), After: after, Limit: PageSize})
	if err != nil {
		return s, "", err
	}
	if len(page) == PageSize {
		next = page[PageSize-1].Object
	}
	outcomes := make([]Summary, len(page))
	var g errgroup.Group
	g.SetLimit(visitors)
	for i, info := range page {
		name := info.Object
		if !includes(info) || !only.Matches(name) {
			continue
		}
		g.Go(func() error {
			if ctx.Err() != nil {
				return errs.Wrap(errs.Unavailable, "instances.Visit", ctx.Err(), "The operation was interrupted. Run it again to finish.")
			}
			switch changed, err := do(ctx, name); {
			case err != nil:
				outcomes[i] = Summary{Refused: 1, Refusals: []Refusal{{name, errs.From(err).Text()}}}
			case changed:
				outcomes[i].Changed = 1
			default:
				outcomes[i].Unchanged = 1
			}
			return nil
		})
	}
	err = g.Wait()
	for _, outcome := range outcomes {
		s.Add(outcome)
	}
	return s, next, err
}
