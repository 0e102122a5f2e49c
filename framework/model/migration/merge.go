package migration

import (
	"bytes"
	"slices"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Divergence describes two replicas of an object that have both changed since their common ancestor.
type Divergence struct {
	Home    func(key string) ([]byte, bool) // returns the home's current value
	Changed []string                        // keys that the home has changed
	Branch  []storage.StateChange           // changes that the other replica has made
}

// Agrees reports whether both replicas have the same migration markers and cursors. If they do, their data has been migrated to the same
// point and is in the same format.
func (d Divergence) Agrees() bool {
	agreed := map[string]bool{}
	for i := range d.Branch {
		if c := &d.Branch[i]; keyspace.IsMigration(c.Key) {
			if _, same := d.compare(c); !same {
				return false
			}
			agreed[c.Key] = true
		}
	}
	return !slices.ContainsFunc(d.Changed, func(key string) bool { return keyspace.IsMigration(key) && !agreed[key] })
}

// CheckApply returns errs.Conflict if the branch has run a migration that the home has yet to finish. Applying such a branch would cause
// the home to convert the branch's values a second time.
func (d Divergence) CheckApply() error {
	for i := range d.Branch {
		c := &d.Branch[i]
		name, isMarker := NameOf(c.Key)
		if !isMarker || c.Deleted {
			continue
		}
		if home, same := d.compare(c); !same && !home.Done {
			return errs.New(errs.Conflict, "migration_unfinished",
				"The conflict contains values that the migration %q has converted, but that migration has not finished on the "+
					"object's home. Apply the conflict after the migration has finished, or discard it.", name)
		}
	}
	return nil
}

// compare returns the home's version of a marker that the branch changed, and reports whether the two versions record the same progress. It
// reports false if either one is damaged.
func (d Divergence) compare(c *storage.StateChange) (home Marker, same bool) {
	value, found := d.Home(c.Key)
	if !found {
		return home, c.Deleted
	}
	home, homeErr := Parse(c.Key, value)
	branch, branchErr := Parse(c.Key, c.Value)
	return home, homeErr == nil && branchErr == nil && home.Done == branch.Done && bytes.Equal(home.Cursor, branch.Cursor)
}

// WithoutMarkers removes the markers from changes, in place.
func WithoutMarkers(changes []storage.StateChange) []storage.StateChange {
	return slices.DeleteFunc(changes, func(c storage.StateChange) bool { return keyspace.IsMigration(c.Key) })
}
