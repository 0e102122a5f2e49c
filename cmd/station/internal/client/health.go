package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

const summaryPath = "/health/summary"

// summary is what it answers.
type summary struct {
	State    string
	Sentence string
	Reasons  []struct{ State, Problem, Advice string }
	Others   int
}

// errNotWell has no message: what is printed says all.
var errNotWell = errors.New("")

// printHealth says whether all is well. If not, it fails, so that scripts can act.
func printHealth(c *call) error {
	all, err := c.whole(summaryPath, "reasons")
	if err != nil {
		return err
	}
	var s summary
	if err := json.Unmarshal(all.answer, &s); err != nil {
		return c.noStation("%w", err)
	}
	if c.text("output") == cli.Table {
		s.print(c)
	} else if err := c.printList(all, "state kind object=object_id station=station_id since problem advice"); err != nil {
		return err
	}
	if s.State != "ok" {
		return errNotWell
	}
	return nil
}

// print writes a line for each reason: they are too long for a table.
func (s *summary) print(c *call) {
	out := c.OutOrStdout()
	fmt.Fprintln(out, cli.Visible(s.Sentence, ""))
	for _, r := range s.Reasons {
		fmt.Fprintf(out, "%-8s %s\n", cli.Visible(r.State, ""), cli.Visible(strings.TrimSpace(r.Problem+" "+r.Advice), ""))
	}
	if s.Others > 0 {
		fmt.Fprintf(out, "and %d more\n", s.Others)
	}
}
