package sources

import (
	"context"
	"fmt"

	"github.com/dbbasic/station/sdk/errs"
)

// SaveBeforeMigrations calls Options.SaveLarge for each step of a checked plan that adds migrations, while the objects still have their old
// code. The saved objects refuse writes until the caller, which stores the versions next, calls thaw. Unless discard is set, a failure
// results in errs.Source, or in errs.Busy if it is temporary.
func (o *Manager) SaveBeforeMigrations(ctx context.Context, plan Plan, discard bool) (thaw func(), err error) {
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
		if len(s.NewMigrations) == 0 || o.SaveLarge == nil {
			continue
		}
		switch saved, err := o.SaveLarge(ctx, s); {
		case err != nil && discard:
			o.Log.Warn("migrating data that could not be saved first", "object", s.Object, "error", err)
			const format = "The data of %s was not saved, so its migration may be irreversible. %s"
			plan[i].saved = []Note{{true, fmt.Sprintf(format, s.Object, errs.From(err).Text())}}
		case errs.Is(err, errs.Busy):
			thaw()
			return nil, err
		case err != nil:
			thaw()
			return nil, errs.New(errs.Source, "needs_discard", "%s: the code was not changed, because the data could not be saved before "+
				"its migration. %s Fix that and try again, or deploy, save or restore with --discard.", s.Path, errs.From(err).Text())
		case len(saved) > 0:
			for _, n := range saved {
				o.Log.Info("prepared a migration", "object", s.Object, "details", n.Message)
			}
			plan[i].saved = saved
		}
	}
	return thaw, nil
}

// Saves describes what SaveBeforeMigrations has done.
func (p Plan) Saves() (notes []Note) {
	for _, s := range p {
		notes = append(notes, s.saved...)
	}
	return notes
}
