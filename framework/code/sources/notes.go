package sources

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/id"
)

// Impact describes how an object's next script fits the object's data.
type Impact struct {
	Migrations         []Migration    // migrations that will run, in order
	FinishedMigrations []string       // listed migrations that have already run
	PastMigrations     []string       // migrations that may have converted data, and that the script stops listing
	OrphanedJobs       map[string]int // the number of waiting jobs for each function that the script lacks
	OrphanedMessages   map[string]int // the same for the messages that are queued for the object
	Caveats            []string       // sentences that explain why the other fields may be inaccurate
	NewMigrations      []string       // migrations that the live script does not list
	Forecast           *Forecast      // nil until package deploy has tried the migrations
}

// Forecast describes what the dry runs predict for the objects of one script.
type Forecast struct {
	Large    []id.Object   // the objects whose new migrations an undo may not be able to reverse
	Downtime time.Duration // the longest that one of them will be unavailable
	Partial  bool          // it may be longer; see migrate.Report
	Warnings []string
}

// Migration is a pending migration and the result of its dry run, which package deploy fills in.
type Migration struct {
	Name          string
	Batches       int // batches that the dry run completed
	Finished      bool
	KeysChanged   int
	CursorIgnored bool // see migrate.Result
}

// Note describes one effect of a change on migrations, jobs or messages, for all objects that share the effect.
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
	noteMessages = wording{true, "queued message", "The function %[2]s of %[1]s is gone, so %[3]s cannot be delivered. " +
		"Keep the function until its messages have arrived, or discard them."}
)

// Notes describes the Impact of the plan's steps for an operator. tried means that all dry runs were made without an error.
func (p Plan) Notes(tried bool) (notes []Note) {
	type topic struct {
		wording
		detail string
	}
	var topics []topic
	objects, totals := map[topic][]string{}, map[topic]int{}
	for _, s := range p {
		s.describe(tried, func(w wording, detail string, units int) {
			t := topic{w, detail}
			if objects[t] == nil {
				topics = append(topics, t)
			}
			objects[t] = append(objects[t], string(s.Object))
			totals[t] += units
		})
	}
	for _, t := range topics {
		names := strings.Join(objects[t], ", ")
		if n := len(objects[t]); n > maxNamed {
			names = fmt.Sprintf("%s and %d other objects", objects[t][0], n-1)
		}
		notes = append(notes, Note{t.warning, fmt.Sprintf(t.format, names, t.detail, textutil.Count(totals[t], t.unit))})
	}
	for _, s := range p {
		if s.Forecast != nil && tried {
			notes = append(notes, s.Forecast.notes()...)
		}
	}
	return notes
}

func (f *Forecast) notes() (notes []Note) {
	for _, warning := range f.Warnings {
		notes = append(notes, Note{true, warning})
	}
	if len(f.Large) == 0 {
		return notes
	}
	estimate, downtime := "about", max(f.Downtime.Round(time.Second), time.Second)
	if f.Partial {
		estimate = "at least"
	}
	return append(notes, Note{Message: fmt.Sprintf("An undo may not be able to reverse the migration of %s, so that data is saved first "+
		"and kept for 7 days. It will be unavailable for %s %s.", textutil.Some(f.Large), estimate, downtime)})
}

// describe calls add for each effect of the step.
func (s *Step) describe(tried bool, add func(w wording, detail string, units int)) {
	for _, caveat := range s.Caveats {
		add(noteCaveat, caveat, 0)
	}
	if len(s.FinishedMigrations) > 0 && s.Action != Keep {
		add(noteFinished, strings.Join(s.FinishedMigrations, ", "), 0)
	}
	for _, m := range s.Migrations {
		if m.Finished {
			add(noteSucceeded, m.Name, m.KeysChanged)
		} else if tried {
			add(noteStopped, m.Name, m.KeysChanged)
		}
		if m.CursorIgnored {
			add(noteCursor, m.Name, 0)
		}
	}
	for _, name := range s.PastMigrations {
		add(notePast, name, 0)
	}
	for _, function := range slices.Sorted(maps.Keys(s.OrphanedJobs)) {
		add(noteJobs, function, s.OrphanedJobs[function])
	}
	for _, function := range slices.Sorted(maps.Keys(s.OrphanedMessages)) {
		add(noteMessages, function, s.OrphanedMessages[function])
	}
}
