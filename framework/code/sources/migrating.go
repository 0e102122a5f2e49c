package sources

import (
	"context"
	"fmt"

	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// SaveFunc saves some objects of a step's script, and keeps them frozen until ctx is done. It returns advice that names the backup.
type SaveFunc func(ctx context.Context, s Step, objects []id.Object) (wayBack string, err error)

// SaveBeforeMigrations saves the large objects of each step of a checked plan that adds migrations, while the objects still have their old
// code. The saved objects refuse writes until the caller, which stores the versions next, calls thaw. Unless discard is set, a failure
// results in errs.Source, or in errs.Busy or errs.Unavailable if it is temporary.
func (o *Manager) SaveBeforeMigrations(ctx context.Context, plan Plan, save SaveFunc, discard bool) (thaw func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	thaw = func() {
		for _, s := range plan {
			if live, _ := o.Lookup(s.Object); s.saved != nil && live.Version > 0 { // the old code must not accept another write
				o.AwaitPeers(ctx, s.Object, live.Version)
			}
		}
		cancel()
	}
	for i, s := range plan {
		if len(s.NewMigrations) == 0 || o.FindLarge == nil {
			continue
		}
		switch saved, err := o.saveStep(ctx, s, save); {
		case err != nil && discard:
			o.Log.Warn("migrating data that could not be saved first", "object", s.Object, "error", err)
			const format = "The data of %s was not saved, so its migration may be irreversible. %s"
			plan[i].saved = []Note{{true, fmt.Sprintf(format, s.Object, errs.From(err).Text())}}
		case err != nil:
			thaw()
			return nil, unsavedError(s, err)
		case len(saved) > 0:
			for _, n := range saved {
				o.Log.Info("prepared a migration", "object", s.Object, "details", n.Message)
			}
			plan[i].saved = saved
		}
	}
	return thaw, nil
}

// unsavedError returns the refusal of a step whose data could not be saved. It suggests discarding the data only if
// waiting cannot help.
func unsavedError(s Step, cause error) error {
	if errs.Is(cause, errs.Busy) {
		return cause
	}
	problem := fmt.Sprintf("%s: the code was not changed, because the data could not be saved before its migration. %s",
		s.Path, errs.From(cause).Text())
	if retryable.Read(cause) {
		return errs.Wrap(errs.Unavailable, "sources.SaveBeforeMigrations", cause, "%s %s", problem, retryable.Advice)
	}
	return errs.New(errs.Source, "needs_discard",
		"%s Fix that and try again, or deploy, save or restore with --discard.", problem)
}

func (o *Manager) saveStep(ctx context.Context, s Step, save SaveFunc) ([]Note, error) {
	large, notes, err := o.FindLarge(ctx, s)
	if err != nil || len(large) == 0 {
		return notes, err
	}
	wayBack, err := save(ctx, s, large)
	if err != nil {
		return nil, err
	}
	return append(notes, Note{Message: fmt.Sprintf("Saved %s first. %s", textutil.Some(large), wayBack)}), nil
}

// Saves describes what SaveBeforeMigrations has done.
func (p Plan) Saves() (notes []Note) {
	for _, s := range p {
		notes = append(notes, s.saved...)
	}
	return notes
}
