package deploy

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
)

// Note describes one effect of a change on migrations or jobs, for all objects that share the effect.
type Note struct {
	Warning bool
	Message string
}

// wording is the text of a Note. The arguments of format are the objects, the detail and the number of units.
type wording struct {
	warning bool
	unit    string
	format  string
}

const dryRunOf = "The dry run of the migration %[2]s of %[1]s "

var (
	noteFinished  = wording{false, "", "Migrations of %[1]s that have already run and will not run again: %[2]s."}
	noteSucceeded = wording{false, "key", dryRunOf + "succeeded and changed %[3]s."}
	noteStopped   = wording{false, "key", dryRunOf + "reached its limits without an error, after changing %[3]s."}
	noteCaveat    = wording{true, "", "The check of the migrations and jobs of %[1]s may be incomplete. %[2]s"}
	notePast      = wording{true, "", "The migration %[2]s of %[1]s is not reversed, so a script without it will run on migrated data."}
	noteCursor    = wording{true, "", "The migration %[2]s of %[1]s finishes although its last state.list returned a cursor, " +
		"so it may miss keys. Return the cursor to continue with the next page."}
	noteJobs = wording{true, "waiting job", "The function %[2]s of %[1]s is gone, so %[3]s cannot run. " +
		"Keep the function until its jobs have run, or cancel them."}
)

// Notes describes the Impact of the plan's items for an operator.
func (p *Plan) Notes() (notes []Note) {
	type topic struct {
		wording
		detail string
	}
	var topics []topic
	objects, totals := map[topic][]string{}, map[topic]int{}
	ready := p.Ready()
	for _, item := range p.Items {
		item.describe(ready, func(w wording, detail string, units int) {
			t := topic{w, detail}
			if objects[t] == nil {
				topics = append(topics, t)
			}
			objects[t] = append(objects[t], string(item.Object))
			totals[t] += units
		})
	}
	for _, t := range topics {
		const maxNamed = 5
		names := strings.Join(objects[t], ", ")
		if n := len(objects[t]); n > maxNamed {
			names = fmt.Sprintf("%s and %d other objects", objects[t][0], n-1)
		}
		notes = append(notes, Note{t.warning, fmt.Sprintf(t.format, names, t.detail, textutil.Count(totals[t], t.unit))})
	}
	return notes
}

// describe calls add for each effect of the item. Unless the plan is ready, its dry runs were skipped or have failed.
func (item *Item) describe(ready bool, add func(w wording, detail string, units int)) {
	if item.caveat != "" {
		add(noteCaveat, item.caveat, 0)
	}
	if len(item.FinishedMigrations) > 0 && item.Action != Unchanged {
		add(noteFinished, strings.Join(item.FinishedMigrations, ", "), 0)
	}
	for _, m := range item.Migrations {
		if m.Finished {
			add(noteSucceeded, m.Name, m.KeysChanged)
		} else if ready {
			add(noteStopped, m.Name, m.KeysChanged)
		}
		if m.CursorIgnored {
			add(noteCursor, m.Name, 0)
		}
	}
	for _, name := range item.PastMigrations {
		add(notePast, name, 0)
	}
	for _, function := range slices.Sorted(maps.Keys(item.OrphanedJobs)) {
		add(noteJobs, function, item.OrphanedJobs[function])
	}
}
