package release

import (
	"fmt"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/api/apitypes"
)

// Columns lists the headings for the cells that Cells returns.
var Columns = []string{"deployment", "timestamp", "project", "author", "commit", "changes", "status", "message"}

// Cells returns a deployment's row in the list of deployments.
func Cells(d *apitypes.Deployment) []string {
	return []string{
		fmt.Sprint(d.DeploymentID), d.Timestamp.String(), d.Project, d.Author, shortCommit(d.Commit),
		fmt.Sprint(len(d.Changes) + len(d.Static)), status(d), d.Message,
	}
}

// status describes a deployment that is unfinished, was rolled back, or rolls back another. It returns "" for any other.
func status(d *apitypes.Deployment) string {
	switch {
	case d.Unfinished:
		return "unfinished"
	case d.RolledBackBy > 0:
		return fmt.Sprintf("rolled back by %d", d.RolledBackBy)
	case d.RollsBack > 0:
		return fmt.Sprintf("rolls back %d", d.RollsBack)
	}
	return ""
}

// PrintRecord prints a deployment's details, including the versions before and after the deployment.
func (s *Runner) PrintRecord(d *apitypes.Deployment) {
	s.printf("Deployment %d on %s", d.DeploymentID, s.Address)
	fields := [][2]string{
		{"Project:", d.Project}, {"Author:", d.Author}, {"Time:", formatTime(d.Timestamp)},
		{"Commit:", d.Commit}, {"Status:", status(d)}, {"Message:", d.Message},
	}
	for _, field := range fields {
		if field[1] != "" {
			s.printf("  %-9s %s", field[0], field[1])
		}
	}
	rows := make([]row, len(d.Changes))
	for i, c := range d.Changes {
		versions := fmt.Sprintf("version %d to %d", c.Before, c.After)
		if c.Before == 0 || c.After == 0 {
			versions = fmt.Sprintf("version %d", max(c.Before, c.After))
		}
		rows[i] = row{c.Action, c.Path, []string{versions}}
	}
	for _, object := range slices.Sorted(maps.Keys(d.Static)) {
		rows = append(rows, row{apitypes.DeployUpdate, StaticFolder + "/" + string(object) + "/", []string{"static files"}})
	}
	s.printRows(rows)
}
