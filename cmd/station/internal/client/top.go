package client

import (
	"bytes"
	"fmt"
	"io"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// topPause is the refresh interval on a terminal.
const topPause = 2 * time.Second

// statsMinutes is how many minutes of stats a station keeps.
const statsMinutes = 60

// printTop prints the top objects in the order set by --sort. On a terminal, it refreshes the list until interrupted.
func printTop(c *call) error {
	out := c.OutOrStdout()
	screen := cli.NewScreen(out)
	if screen == nil || c.is("once") || c.text("output") != cli.Table {
		return c.printStats()
	}
	defer c.SetOut(out)
	for shown := false; ; shown = true {
		var b bytes.Buffer
		c.SetOut(&b)
		err := c.printStats()
		if shown && isTransient(err) {
			cli.PrintError(&b, err)
			err = nil
		}
		if c.Context().Err() != nil {
			return nil // an interrupt is the normal way to stop
		}
		if err == nil {
			err = screen.Show(b.String())
		}
		if err != nil {
			return err
		}
		_ = c.pause(topPause) // the next request detects an interrupt
	}
}

func (c *call) printStats() error {
	path := query("/api/stats", "sort", c.text("sort"))
	if since := c.text("since"); since != "" {
		path = query(path, "since", resolveAge(since))
	}
	if c.text("output") == cli.JSON {
		return c.show(path)
	}
	var f apitypes.Stats
	if err := c.getJSON(path, &f); err != nil {
		return err
	}
	var now apitypes.HealthSummary
	if err := c.getJSON(summaryPath, &now); err != nil {
		return err
	}
	notes := c.OutOrStdout()
	if c.text("output") == cli.TSV {
		notes = c.ErrOrStderr()
	} else {
		fmt.Fprintf(notes, "%s\n%s in %s", cli.Visible(now.Message, ""),
			cli.Counted(int(f.Total.Calls), "call", "calls"), cli.Counted(len(f.Total.CallsByMinute), "minute", "minutes"))
		if f.Total.Calls > 0 {
			fmt.Fprintf(notes, ": %d failed, median %v ms, p95 %v ms", f.Total.Errors, f.Total.MedianMS, f.Total.P95MS)
		}
		fmt.Fprintln(notes)
	}
	if since := c.text("since"); since != "" && len(f.Total.CallsByMinute) >= statsMinutes {
		fmt.Fprintf(notes, "Stats cover the last hour only. For older errors, run \"station logs --level error --since %s\".\n",
			cli.Visible(since, ""))
	}
	warnIncomplete(notes, &f)
	r := cli.NewRows(c.Command, "id", "calls", "errors", "median_ms", "p95_ms", "queued", "last_error", "home")
	for _, o := range f.Objects {
		r.Add(string(o.ObjectID), fmt.Sprint(o.Calls), fmt.Sprint(o.Errors), fmt.Sprint(o.MedianMS), fmt.Sprint(o.P95MS),
			fmt.Sprint(o.Queued), o.LastErrorAt.String(), string(o.Home))
	}
	return r.Flush()
}

// warnIncomplete prints a warning if any calls are missing from the stats.
func warnIncomplete(w io.Writer, f *apitypes.Stats) {
	for _, station := range f.Unreachable {
		fmt.Fprintf(w, "Station %s is unreachable, so its calls are not included.\n", cli.Visible(string(station), ""))
	}
	if !f.ObjectsSince.IsZero() {
		fmt.Fprintf(w, "Too many objects were called to keep all stats, so the table covers only calls since %s.\n", f.ObjectsSince)
	}
	if f.Others.Calls > 0 {
		fmt.Fprintf(w, "%s to objects not listed here: %d failed\n", cli.Counted(int(f.Others.Calls), "call", "calls"), f.Others.Errors)
	}
}
