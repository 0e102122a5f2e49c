package release

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/id"
)

// plan is the station's plan for the sources, together with the changes to static files.
type plan struct {
	apitypes.DeployPlan
	Options

	recorded  uint64 // the number of the deployment, once the plan has been applied
	static    []staticChange
	manifests map[id.Object][]map[string]string // of the static files on the station and in the project
}

// printPlan prints the changes, followed by the results of the checks.
func (s *Runner) printPlan(p *plan) {
	var rows []row
	for _, c := range p.Changes {
		if c.Action != apitypes.DeployUnchanged {
			rows = append(rows, s.changeRow(&c))
		}
	}
	for _, path := range p.Disowned {
		rows = append(rows, row{apitypes.DeployDisown, s.Project.local(path), []string{"stays in service for other projects"}})
	}
	rows = collapseRows(rows)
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
	if !p.Rollback && len(s.Project.Variables) > 0 {
		s.printMissingVariables(p)
	}
	s.printProblems(p.Problems)
	if p.ProblemCount > len(p.Problems) {
		s.printf("Only the first %d failed checks are shown.", len(p.Problems))
	}
	if len(rows) > 0 || !p.Ready {
		s.printTests(p)
	}
	s.PrintNotes(p.Notes)
	if p.Rollback {
		s.printf("This goes back to the code and static files from before deployment %d. It changes neither data nor your project.",
			p.RollsBack)
	}
}

// printMissingVariables warns of each variable that the project lists and the station lacks.
func (s *Runner) printMissingVariables(p *plan) {
	if p.Variables == nil {
		s.printf("The server is too old to report whether it has the project's variables and secrets.")
		return
	}
	advice := ""
	for _, name := range slices.Sorted(maps.Keys(s.Project.Variables)) {
		setting, remote := s.Project.Variables[name], p.Variables[name]
		switch {
		case remote.Setting != setting:
			s.report(cli.Yellow, "WARNING", fmt.Sprintf("The server does not list %s under %s in its station.hcl.", name, setting), "")
		case !remote.Set:
			s.report(cli.Yellow, "WARNING", fmt.Sprintf("The server lists %s, but it is not set there.", name), "")
		default:
			continue
		}
		advice = "A deployment carries no settings or secrets. On the server, list each name in station.hcl, set it in\n" +
			"/etc/station.env (for the systemd service) or in .env next to station.hcl, and restart the station.\n"
	}
	fmt.Fprint(s.Out, advice)
}

// changeRow describes the change to an object or a module.
func (s *Runner) changeRow(c *apitypes.DeployChange) row {
	r := row{action: c.Action, path: s.Project.local(c.Path)}
	embedded := slices.DeleteFunc(slices.Clone(c.Files), func(path string) bool { return path == c.Path })
	if len(embedded) > 0 && c.Action == apitypes.DeployCreate {
		r.notes = append(r.notes, "embeds "+summarize(embedded))
	} else if len(embedded) > 0 {
		r.notes = append(r.notes, "changes "+summarize(embedded))
	}
	if c.Action == apitypes.DeployUpdate && len(c.Files) == 0 && len(c.Hosts) > 0 {
		r.notes = append(r.notes, "starts serving "+summarize(c.Hosts))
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
func (s *Runner) staticRows(c *staticChange) (rows []row) {
	folder := filepath.Join(s.Project.Dir, StaticFolder, string(c.object))
	all := folder + string(filepath.Separator)
	uploads := c.uploads()
	if len(uploads) > maxNamed {
		rows = append(rows, row{actionUpload, all, []string{fmt.Sprintf("%d files, %s", len(uploads), cli.Size(sizeOf(uploads)))}})
	} else {
		for _, f := range uploads {
			rows = append(rows, row{actionUpload, f.path, []string{cli.Size(f.size)}})
		}
	}
	add := func(action string, names []string, notes ...string) {
		if len(names) > maxNamed {
			rows = append(rows, row{action, all, append(notes, fmt.Sprintf("%d files, such as %s", len(names), names[0]))})
			return
		}
		for _, name := range names {
			rows = append(rows, row{action, filepath.Join(folder, name), notes})
		}
	}
	add(actionRevert, c.revert)
	add(actionKeep, c.skip, "changed on the station")
	add(actionDelete, c.remove)
	return rows
}

// report prints a failure or a warning: a colored label, a headline, and indented details.
func (s *Runner) report(color, label, headline, details string) {
	fmt.Fprintln(s.Out, cli.Painting(s.Out).In(color, label), cli.Visible(headline, ""))
	for line := range strings.Lines(details) {
		s.printf("    %s", strings.TrimSuffix(line, "\n"))
	}
}

func (s *Runner) printConflict(c *apitypes.DeployConflict, force bool) {
	if len(c.Owners) > 0 {
		color, label := cli.Red, "CONFLICT"
		if force {
			color, label = cli.Yellow, "TRANSFER"
		}
		owners := strings.Join(c.Owners, " and ")
		s.report(color, label, fmt.Sprintf("%s belongs to the project %s; this is %s", s.Project.local(c.Path), owners, s.Project.Name), "")
		return
	}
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

func (s *Runner) printProblems(problems []apitypes.DeployProblem) {
	var all []outcome
	for _, p := range problems {
		o := outcome{objects: string(p.ObjectID), failure: s.locate(p.Path, p.Line, p.Message)}
		switch {
		case p.Name != "":
			o.before = p.Check + " " + p.Name + " of "
		case p.Check == apitypes.CheckLoad:
			o.after = " does not load"
		case p.Check == apitypes.CheckData:
			o.after = " does not fit the stored data"
		default:
			o.before = p.Check + "s of "
		}
		all = append(all, o)
	}
	s.printOutcomes(all)
}

// locate returns message prefixed with the source file's local path and line number. It removes the station's own "path:line:" prefix.
func (s *Runner) locate(path string, line int, message string) string {
	if line == 0 {
		return s.Project.local(path) + ": " + message
	}
	message = strings.TrimPrefix(message, fmt.Sprintf("%s:%d: ", path, line))
	return fmt.Sprintf("%s:%d: %s", s.Project.local(path), line, message)
}

func (s *Runner) printTests(p *plan) {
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
	case p.Ready && !p.Rollback:
		s.printf("All scripts load. There are no tests.")
	}
}

// PrintNotes prints the effects of a change of code on migrations, jobs and messages.
func (s *Runner) PrintNotes(notes []apitypes.DeployNote) {
	for _, n := range notes {
		if n.Warning {
			s.report(cli.Yellow, "WARNING", s.WithFlags(n.Message), "")
		} else {
			s.printf("%s", s.WithFlags(n.Message))
		}
	}
}

// refusal returns the error that explains why a plan cannot be applied.
func (p *plan) refusal() error {
	conflicts := cli.Counted(len(p.Conflicts), "file was", "files were") + " changed on the station since the last deployment"
	switch {
	case len(p.Problems) > 0:
		return cli.Exit(cli.Refused, errors.New(cli.Counted(p.ProblemCount, "check", "checks")+" failed, so nothing was changed"))
	case slices.ContainsFunc(p.Conflicts, func(c apitypes.DeployConflict) bool { return len(c.Owners) > 0 }):
		return errors.New("this would change another project's files, so nothing was changed\n" +
			`rename your files, correct the "project" setting in station.hcl, or add --force to transfer ownership`)
	case len(p.Conflicts) > 0 && p.Rollback:
		return errors.New(conflicts + ", so nothing was rolled back\nadd --force to overwrite the changes")
	case slices.ContainsFunc(p.Conflicts, func(c apitypes.DeployConflict) bool { return len(c.OlderModules) > 0 }):
		return errors.New(conflicts + ", so nothing was deployed\n" +
			`"station pull" cannot fetch older modules; revert them in your project to keep a rollback, or add --force to overwrite it`)
	}
	return errors.New(conflicts + ", so nothing was deployed\n" +
		`run "station pull" and commit the result to keep the changes, or add --force to overwrite them`)
}
