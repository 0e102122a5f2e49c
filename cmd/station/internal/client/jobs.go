package client

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/id"
)

var jobCommands = []command{
	{"ls", "output", listJobs},
	{"run", "", manageJob},
	{"retry", "", retryJobs},
	{"cancel", "all", manageJob},
	{"resume", "all", resumeJobs},
}

const jobsPath = "/api/jobs"

// manageJob runs, retries or cancels a job, depending on the command name.
func manageJob(c *call) error { return manageJobOf(c, c.arg(0)) }

// retryJobs retries the failed jobs of one object, or of all instances of a script.
func retryJobs(c *call) error {
	if !c.selectsInstances() {
		return manageJob(c)
	}
	if len(c.args) > 1 {
		return cli.Usage("a job's name can be combined only with the ID of one instance")
	}
	failing, err := jobSummaries(c)
	if err != nil {
		return err
	}
	failing = slices.DeleteFunc(failing, func(o apitypes.JobSummary) bool {
		return o.Failed+o.Retrying == 0 || !instance.Selector(c.arg(0)).Matches(o.ObjectID)
	})
	if len(failing) == 0 {
		fmt.Fprintf(c.OutOrStdout(), "No jobs of %s have failed.\n", c.arg(0))
	}
	for _, o := range failing {
		err = errors.Join(err, manageJobOf(c, string(o.ObjectID)))
	}
	return err
}

// resumeJobs resumes the jobs of the selected objects, or of all except copies. An error for one object does not affect the others.
func resumeJobs(c *call) error {
	if c.is("all") == (len(c.args) > 0) {
		return cli.Usage("specify either ID or --all")
	}
	only := instance.Selector(c.arg(0))
	single := !c.is("all") && !c.selectsInstances()
	if single {
		if err := manageJob(c); err != nil || !id.Object(only).IsInstance() {
			return err
		}
	}
	stopped, err := jobSummaries(c)
	if err != nil {
		return err
	}
	stopped = slices.DeleteFunc(stopped, func(o apitypes.JobSummary) bool {
		return o.State != "stopped" || !only.Has(o.ObjectID) || string(o.ObjectID) == c.arg(0)
	})
	if len(stopped) == 0 && !single {
		fmt.Fprintln(c.OutOrStdout(), "No jobs are paused.")
	}
	for _, o := range stopped {
		if o.CopyOf != "" && c.is("all") {
			fmt.Fprintln(c.OutOrStdout(), cli.Visible(string(o.ObjectID)+": Skipped. "+o.Error, ""))
			continue
		}
		failed := manageJobOf(c, string(o.ObjectID))
		if cli.ExitCode(failed) == cli.NotFound {
			fmt.Fprintln(c.OutOrStdout(), cli.Visible(string(o.ObjectID), "")+": Skipped. It is not in service.")
			continue
		}
		err = errors.Join(err, failed)
	}
	return err
}

func manageJobOf(c *call, object string) error {
	path, err := objectPath(object)
	if err != nil {
		return err
	}
	var done apitypes.JobResult
	body := apitypes.JobRequest{Action: c.Name(), Name: c.arg(1), All: c.Name() == "cancel" && c.is("all")}
	if err := c.do(request{method: http.MethodPost, path: path + "/jobs", json: body}, &done); err != nil {
		return err
	}
	if done.Run != nil && done.Run.Error != "" {
		return cli.Exit(cli.Refused, errors.New(done.Message))
	}
	subject := strings.TrimSpace(object + " " + c.arg(1))
	fmt.Fprintf(c.OutOrStdout(), "%s: %s\n", cli.Visible(subject, ""), cli.Visible(done.Message, ""))
	return nil
}

// jobSummaries returns the objects that have jobs. It prints a warning if the station is not running jobs at all.
func jobSummaries(c *call) ([]apitypes.JobSummary, error) {
	var list apitypes.JobSummaryList
	_, err := c.decodePages(jobsPath, "objects", &list)
	c.warn(list.DisabledReason)
	return list.Objects, err
}

func listJobs(c *call) error {
	if len(c.args) > 0 {
		return listObjectJobs(c)
	}
	if c.text("output") == cli.JSON {
		return c.list(jobsPath, "objects", "")
	}
	all, err := jobSummaries(c)
	if err != nil {
		return err
	}
	rank := func(o apitypes.JobSummary) int {
		return slices.Index([]string{"failing", "stopped", "waiting"}, o.State)
	}
	slices.SortStableFunc(all, func(a, b apitypes.JobSummary) int { return cmp.Compare(rank(a), rank(b)) })
	r := cli.NewRows(c.Command, "id", "state", "next", "waiting", "retrying", "failed", "error")
	for _, o := range all {
		r.Add(string(o.ObjectID), o.State, o.NextRunAt.String(),
			fmt.Sprint(o.Waiting), fmt.Sprint(o.Retrying), fmt.Sprint(o.Failed), o.Error)
	}
	if slices.ContainsFunc(all, func(o apitypes.JobSummary) bool { return o.Waiting >= scheduler.MaxListed }) {
		c.warn(fmt.Sprintf("WAITING and RETRYING count only the first %d jobs of each object", scheduler.MaxListed))
	}
	return r.Flush()
}

// warn prints a message to standard error, unless the message is empty.
func (c *call) warn(message string) {
	if message != "" {
		fmt.Fprintln(c.ErrOrStderr(), "station:", cli.Visible(message, ""))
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
	var list apitypes.JobList
	if err := c.getJSON(path, &list); err != nil {
		return err
	}
	c.warn(list.DisabledReason)
	if list.State == "stopped" {
		c.warn(list.Error)
	}
	r := cli.NewRows(c.Command, "state", "name", "action", "due", "failures", "duration", "request_id", "error")
	for _, j := range list.Jobs {
		if j.QueuedMessages > 0 {
			j.Action = "deliver " + cli.Counted(j.QueuedMessages, "message", "messages")
		}
		r.Add(j.State, j.Name, j.Action, j.Due.String(), fmt.Sprint(j.Failures), "", "", j.Error)
	}
	for _, run := range list.RecentRuns {
		took := formatDuration(time.Duration(run.DurationMS * float64(time.Millisecond)))
		r.Add(run.State, run.Name, run.Action, run.Due.String(), "", took, run.RequestID, run.Error)
	}
	if list.JobsTruncated {
		fmt.Fprintln(c.ErrOrStderr(), "station: the list shows only the first 1,000 waiting and the first 1,000 failed jobs")
	}
	return r.Flush()
}
