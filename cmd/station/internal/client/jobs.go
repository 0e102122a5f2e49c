package client

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

var jobCommands = []command{
	{"ls", "output", listJobs},
	{"run", "", steerJob},
	{"retry", "", steerJob},
	{"cancel", "", steerJob},
	{"resume", "", steerJob},
}

// steerJob does what the command is called.
func steerJob(c *call) error {
	var done struct {
		Message string
		Run     struct{ Error string }
	}
	order := map[string]string{"action": c.Name()}
	if name := c.arg(1); name != "" {
		order["name"] = name
	}
	if err := c.do(request{method: http.MethodPost, path: c.object + "/jobs", json: order}, &done); err != nil {
		return err
	}
	if done.Run.Error != "" {
		return cli.Exit(cli.Refused, errors.New(done.Message))
	}
	fmt.Fprintf(c.OutOrStdout(), "%s: %s\n", cli.Visible(strings.Join(c.args, " "), ""), cli.Visible(done.Message, ""))
	return nil
}

func listJobs(c *call) error {
	if len(c.args) > 0 {
		return listObjectJobs(c)
	}
	const path = "/api/jobs"
	if c.text("output") == cli.JSON {
		return c.list(path, "objects", "")
	}
	var all []object
	for p, err := range c.pages(path, "objects") {
		if err != nil {
			return err
		}
		if len(all) == 0 {
			c.warn(p.answer)
		}
		for _, raw := range p.rows {
			var row object
			if err := json.Unmarshal(raw, &row); err != nil {
				return c.noStation("%w", err)
			}
			all = append(all, row)
		}
	}
	troubled := func(o object) int {
		return slices.Index([]string{"failing", "stopped", "waiting"}, cell("", o["state"]))
	}
	slices.SortStableFunc(all, func(a, b object) int { return cmp.Compare(troubled(a), troubled(b)) })
	r := cli.NewRows(c.Command, "id", "state", "next", "waiting", "retried", "failed", "error")
	for _, o := range all {
		r.Add(cells(o, "object_id", "state", "next", "waiting", "retried", "failed", "error")...)
	}
	return r.Flush()
}

// warn says what keeps jobs from running.
func (c *call) warn(answer json.RawMessage) {
	var is struct {
		NoJobs string `json:"no_jobs"`
		State  string
		Error  string
	}
	_ = json.Unmarshal(answer, &is) // which was read before
	for _, why := range []string{is.NoJobs, is.Error} {
		if why != "" && (why == is.NoJobs || is.State == "stopped") {
			fmt.Fprintln(c.ErrOrStderr(), "station:", cli.Visible(why, ""))
		}
	}
}

func listObjectJobs(c *call) error {
	path, err := objectPath(c.arg(0))
	if err != nil {
		return err
	}
	path += "/jobs"
	if c.text("output") == cli.JSON {
		return c.show(path)
	}
	var raw json.RawMessage
	if err := c.ask(path, &raw); err != nil {
		return err
	}
	var l struct {
		Jobs, Ended []object
		More        bool `json:"jobs_cut"`
	}
	if err := json.Unmarshal(raw, &l); err != nil {
		return c.noStation("%w", err)
	}
	c.warn(raw)
	r := cli.NewRows(c.Command, "state", "name", "does", "due", "failures", "took", "request_id", "error")
	for _, j := range l.Jobs {
		r.Add(cells(j, "state", "name", "does", "due", "failures", "", "", "error")...)
	}
	for _, j := range l.Ended {
		r.Add(cells(j, "state", "name", "does", "due", "", "duration_seconds", "request_id", "error")...)
	}
	if l.More {
		fmt.Fprintln(c.ErrOrStderr(), "station: the list shows only the first 1,000 waiting and the first 1,000 failed jobs")
	}
	return r.Flush()
}
