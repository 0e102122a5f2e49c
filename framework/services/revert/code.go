package revert

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Versions lists an object's script versions, newest first.
type Versions func(context.Context, storage.VersionsQuery) ([]storage.Version, error)

// CodeAt returns the version that was live at a time, or 0 if the current version has the same code. It returns errs.NotFound if the
// object had no script yet.
func CodeAt(ctx context.Context, versions Versions, object id.Object, current uint64, at time.Time) (uint64, error) {
	sameModule := func(a, b storage.Use) bool { return a.Module == b.Module && a.Hash == b.Hash }
	var live storage.Version
	for q := (storage.VersionsQuery{Object: object, Limit: storage.MaxPage, Before: current + 1}); q.Before > 1; {
		page, err := versions(ctx, q)
		if err != nil {
			return 0, err
		}
		q.Before = 0
		for _, v := range page {
			if v.Number == current {
				live = v
			}
			q.Before = v.Number
			switch {
			case v.Time.UnixMilli() > at.UnixMilli():
			case v.Hash == live.Hash && slices.EqualFunc(v.Uses, live.Uses, sameModule):
				return 0, nil
			default:
				return v.Number, nil
			}
		}
	}
	return 0, errs.New(errs.NotFound, "no_such_version", "%q had no script at that time. Choose a later time.", object)
}

// Code holds the operations that ApplyWithCode performs on an object's script.
type Code struct {
	// Version is the version to roll back to.
	Version uint64
	// MayRun reports whether the live script might run a migration that is not marked as done.
	MayRun func(ctx context.Context, migration string) (bool, error)
	// RollBack makes the code of Version live. It returns the version that it created, or 0 if that code was already live.
	RollBack func(context.Context) (uint64, error)
}

// Outcome is the result of an undo.
type Outcome struct {
	Plan    *Plan
	Before  time.Time // the time that a reversal goes back to
	Version uint64    // the version that the rollback created, or 0
	Partial string    // describes what was changed if only the first of two commits succeeded
}

// ApplyWithCode reverts the state and rolls back the script, in two separate commits. If the script that is live between those commits
// found one of its migration markers missing, it would start that migration. The order of the commits is chosen to prevent this.
// If the second commit fails, ApplyWithCode sets Outcome.Partial along with the error. Calling it again finishes the undo.
func (r *Reverter) ApplyWithCode(ctx context.Context, object id.Object, s Selection, by Author, code Code) (done Outcome, err error) {
	plan, err := r.Preview(ctx, object, s)
	if err != nil {
		return done, err
	}
	if err := s.Refusal(plan.Conflicts); err != nil {
		return done, err
	}
	stateFirst, err := revertsStateFirst(ctx, plan, code)
	if err != nil {
		return done, err
	}
	if stateFirst {
		done.Plan, done.Before, err = r.Apply(ctx, object, s, by)
		if err != nil {
			return done, err
		}
		done.Version, err = code.RollBack(ctx)
		if err != nil {
			return halfDone("The state was reverted, but rolling the script back failed", err)
		}
		return done, nil
	}
	beforeRollback := Moment()
	done.Version, err = code.RollBack(ctx)
	if err != nil {
		return done, err
	}
	done.Plan, done.Before, err = r.Apply(ctx, object, s, by)
	if err != nil {
		return halfDone(fmt.Sprintf("The script was rolled back to version %d, but reverting the state failed", code.Version), err)
	}
	if plan.RevertsMarkers() { // the reversal must bring back the code and the markers together
		done.Before = beforeRollback
	}
	return done, nil
}

// revertsStateFirst reports whether ApplyWithCode should revert the state before rolling back the script. This is the case if the plan
// changes migration markers, but not in a way that would make the live script run a migration.
func revertsStateFirst(ctx context.Context, plan *Plan, code Code) (bool, error) {
	if !plan.RevertsMarkers() {
		return false, nil
	}
	for _, m := range plan.Migrations {
		if m.Done {
			continue
		}
		if runs, err := code.MayRun(ctx, m.Name); runs || err != nil {
			return false, err
		}
	}
	return true, nil
}

// halfDone returns the result of ApplyWithCode when its second commit fails.
func halfDone(what string, cause error) (Outcome, error) {
	e := *errs.From(cause)
	if e.Code == "revert_conflict" { // that code promises that nothing has changed
		e.Code = "preview_outdated"
	}
	e.Message = fmt.Sprintf("%s; run the undo again to finish it. The cause was: %s", what, e.Text())
	return Outcome{Partial: what}, &e
}

// RevertsMarkers reports whether the plan changes any migration markers.
func (p *Plan) RevertsMarkers() bool { return len(p.Migrations) > 0 }
