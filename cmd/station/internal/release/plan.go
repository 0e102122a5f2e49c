package release

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// plan is the station's plan for the sources, together with the changes to static files.
type plan struct {
	apitypes.DeployPlan
	Options

	static []staticChange
}

// printPlan prints the changes, followed by the results of the checks.
func (s *Session) printPlan(p *plan) {
	var rows []row
	for _, c := range p.Changes {
		if c.Action != apitypes.DeployUnchanged {
			rows = append(rows, s.changeRow(&c))
		}
	}
	for _, c := range p.static {
		rows = append(rows, s.staticRows(&c)...)
	}
	s.printRows(rows)
	if len(p.Prunable) > 0 {
		s.printf("No longer in the project, but still in service: %s. Add --prune to remove these files.", summarize(p.Prunable))
	}
	for _, c := range p.Conflicts {
		s.printConflict(&c, p.Force)
	}
	for _, w := range p.Warnings {
		s.report(cli.Yellow, "WARNING", s.locate(w.File, w.Line, w.Message), "")
	}
	for _, problem := range p.Problems {
		s.printProblem(&problem)
	}
	if len(rows) > 0 || !p.Ready {
		s.printTests(p)
	}
	for _, c := range p.Changes {
		if p.Ready {
			s.printDryRuns(&c)
		}
		for _, name := range c.PastMigrations {
			s.printf("The migration %s of %s is not reversed, so the older script will run on migrated data.", name, c.ObjectID)
		}
	}
	if p.Undo {
		s.printf("An undo restores scripts, modules and embedded files. It does not restore static files or data.")
	}
}

// changeRow describes the change to an object or a module.
func (s *Session) changeRow(c *apitypes.DeployChange) row {
	r := row{action: c.Action, path: s.Project.local(c.Path)}
	embedded := slices.DeleteFunc(slices.Clone(c.Files), func(path string) bool { return path == c.Path })
	if len(embedded) > 0 {
		r.notes = append(r.notes, "changes "+summarize(embedded))
	}
	if c.Action == apitypes.DeployRelink && len(c.Uses) > 0 {
		r.notes = append(r.notes, "uses "+summarize(c.Uses))
	}
	if c.Action == apitypes.DeployPrune && !c.Module {
		r.notes = append(r.notes, "is taken out of service but keeps its data")
	}
	for _, m := range c.Migrations {
		r.notes = append(r.notes, "runs the migration "+m.Name)
	}
	return r
}

// staticRows describes the changes to an object's static files.
func (s *Session) staticRows(c *staticChange) (rows []row) {
	folder := filepath.Join(s.Project.Dir, staticFolder, string(c.object))
	all := folder + string(filepath.Separator)
	uploads := c.uploads()
	if len(uploads) > maxNamed {
		rows = append(rows, row{actionUpload, all, []string{fmt.Sprintf("%d files, %s", len(uploads), cli.Size(sizeOf(uploads)))}})
	} else {
		for _, f := range uploads {
			rows = append(rows, row{actionUpload, f.path, []string{cli.Size(f.size)}})
		}
	}
	if len(c.remove) > maxNamed {
		return append(rows, row{actionDelete, all, []string{fmt.Sprintf("%d files, such as %s", len(c.remove), c.remove[0])}})
	}
	for _, name := range c.remove {
		rows = append(rows, row{action: actionDelete, path: filepath.Join(folder, name)})
	}
	return rows
}

// report prints a failure or a warning: a colored label, a headline, and indented details.
func (s *Session) report(color, label, headline, details string) {
	fmt.Fprintln(s.Out, cli.Painting(s.Out).In(color, label), cli.Visible(headline, ""))
	for line := range strings.Lines(details) {
		s.printf("    %s", strings.TrimSuffix(line, "\n"))
	}
}

func (s *Session) printConflict(c *apitypes.DeployConflict, force bool) {
	what := "was removed from the station"
	if !c.Removed {
		who := "by " + c.Author
		if c.Author == "station" {
			who = "in its scripts folder"
		}
		what = fmt.Sprintf("was changed on the station %s at %s (version %d)", who, formatTime(c.Timestamp), c.VersionID)
	}
	details := ""
	if len(c.OlderModules) > 0 {
		details = "The script was rolled back and now uses an older version of " + summarize(c.OlderModules) + "."
	}
	if force {
		s.report(cli.Yellow, "OVERWRITE", s.Project.local(c.Path)+" "+what, details)
		return
	}
	s.report(cli.Red, "CONFLICT", s.Project.local(c.Path)+" "+what, details)
}

func formatTime(t apitypes.Time) string { return time.Time(t).UTC().Format("2006-01-02 15:04 UTC") }

func (s *Session) printProblem(p *apitypes.DeployProblem) {
	what := fmt.Sprintf("%s does not load", p.ObjectID)
	if p.Name != "" {
		what = fmt.Sprintf("%s %s of %s", p.Check, p.Name, p.ObjectID)
	} else if p.Check != apitypes.CheckLoad {
		what = fmt.Sprintf("%ss of %s", p.Check, p.ObjectID)
	}
	s.report(cli.Red, "FAIL", what, s.locate(p.Path, p.Line, p.Message))
}

// locate returns message prefixed with the source file's local path and line number. It removes the station's own "path:line:" prefix.
func (s *Session) locate(path string, line int, message string) string {
	if line == 0 {
		return s.Project.local(path) + ": " + message
	}
	message = strings.TrimPrefix(message, fmt.Sprintf("%s:%d: ", path, line))
	return fmt.Sprintf("%s:%d: %s", s.Project.local(path), line, message)
}

func (s *Session) printTests(p *plan) {
	counts := []string{cli.Counted(p.TestsPassed, "test", "tests") + " passed"}
	if p.TestsFailed > 0 {
		counts = append(counts, fmt.Sprintf("%d failed", p.TestsFailed))
	}
	if p.TestsSkipped > 0 {
		counts = append(counts, fmt.Sprintf("%d skipped", p.TestsSkipped))
	}
	switch {
	case p.TestsPassed+p.TestsFailed+p.TestsSkipped > 0:
		s.printf("%s.", strings.Join(counts, ", "))
	case p.Ready && !p.Undo:
		s.printf("All scripts load. There are no tests.")
	}
}

// printDryRuns reports how far each dry run of an object's migrations progressed.
func (s *Session) printDryRuns(c *apitypes.DeployChange) {
	for _, m := range c.Migrations {
		outcome := "succeeded"
		switch {
		case m.Finished:
		case m.Batches == 0:
			outcome = "did not complete a batch within its limits"
		default:
			outcome = "reached its limits after " + batches(m.Batches) + ", without an error"
		}
		s.printf("The dry run of the migration %s of %s %s.", m.Name, c.ObjectID, outcome)
	}
}

// refusal returns the error that explains why a plan cannot be applied.
func (p *plan) refusal() error {
	conflicts := cli.Counted(len(p.Conflicts), "file was", "files were") + " changed on the station since the last deployment"
	switch {
	case len(p.Problems) > 0:
		return cli.Exit(cli.Refused, errors.New(cli.Counted(len(p.Problems), "check", "checks")+" failed, so nothing was changed"))
	case len(p.Conflicts) > 0 && p.Undo:
		return errors.New(conflicts + ", so nothing was undone\nadd --force to overwrite the changes")
	case slices.ContainsFunc(p.Conflicts, func(c apitypes.DeployConflict) bool { return len(c.OlderModules) > 0 }):
		return errors.New(conflicts + ", so nothing was deployed\n" +
			`"station pull" cannot fetch older modules; revert them in your project to keep a rollback, or add --force to overwrite it`)
	case len(p.Conflicts) > 0:
		return errors.New(conflicts + ", so nothing was deployed\n" +
			`run "station pull" and commit the result to keep the changes, or add --force to overwrite them`)
	}
	return errors.New("the deployment ran a migration that an undo does not reverse, so nothing was undone\n" +
		"add --force if the older script works with the migrated data")
}
