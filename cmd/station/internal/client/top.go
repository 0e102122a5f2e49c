package client

import (
	"bytes"
	"fmt"
	"io"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// topPause is how long figures stand on a terminal before they are asked for again.
const topPause = 2 * time.Second

// figuresKept is how many minutes a station has figures of.
const figuresKept = 60

// figures is what /figures answers.
type figures struct {
	Total struct {
		Calls   uint64
		Errors  uint64
		Median  float64  `json:"median_ms"`
		P95     float64  `json:"p95_ms"`
		Minutes []uint64 `json:"calls_by_minute"`
	}
	Objects      []object
	ObjectsSince string `json:"objects_since"`
	Others       struct{ Calls, Errors uint64 }
	Silent       []string
}

// printTop prints which objects are worst, and on a terminal again and again until it is interrupted.
func printTop(c *call) error {
	out := c.OutOrStdout()
	screen := cli.NewScreen(out)
	if screen == nil || c.is("once") || c.text("output") != cli.Table {
		return c.printFigures()
	}
	defer c.SetOut(out)
	for shown := false; ; shown = true {
		var b bytes.Buffer
		c.SetOut(&b)
		err := c.printFigures()
		if shown && passing(err) {
			cli.PrintError(&b, err)
			err = nil
		}
		if c.Context().Err() != nil {
			return nil // an interrupt is the end that was asked for
		}
		if err == nil {
			err = screen.Show(b.String())
		}
		if err != nil {
			return err
		}
		_ = c.pause(topPause) // the next request says whether it was interrupted
	}
}

func (c *call) printFigures() error {
	path := query("/api/stats", "sort", c.text("sort"))
	if since := c.text("since"); since != "" {
		path = query(path, "since", moment(since))
	}
	if c.text("output") == cli.JSON {
		return c.show(path)
	}
	var f figures
	if err := c.ask(path, &f); err != nil {
		return err
	}
	var now summary
	if err := c.ask(summaryPath, &now); err != nil {
		return err
	}
	notes := c.OutOrStdout()
	if c.text("output") == cli.TSV {
		notes = c.ErrOrStderr()
	} else {
		fmt.Fprintf(notes, "%s\n%s in %s", cli.Visible(now.Sentence, ""), cli.Counted(int(f.Total.Calls), "call", "calls"), cli.Counted(len(f.Total.Minutes), "minute", "minutes"))
		if f.Total.Calls > 0 {
			fmt.Fprintf(notes, ": %d failed, half took up to %v ms, 95 %% up to %v ms", f.Total.Errors, f.Total.Median, f.Total.P95)
		}
		fmt.Fprintln(notes)
	}
	if since := c.text("since"); since != "" && len(f.Total.Minutes) >= figuresKept {
		fmt.Fprintf(notes, "Stats cover the last hour only. \"station logs --level error --since %s\" has older errors.\n",
			cli.Visible(since, ""))
	}
	f.warn(notes)
	r := cli.NewRows(c.Command, "id", "calls", "errors", "median_ms", "p95_ms", "queued", "last_error", "home")
	for _, o := range f.Objects {
		r.Add(cells(o, "object_id", "calls", "errors", "median_ms", "p95_ms", "queued", "last_error", "home")...)
	}
	return r.Flush()
}

// warn says what the figures lack.
func (f *figures) warn(w io.Writer) {
	for _, station := range f.Silent {
		fmt.Fprintf(w, "The station %s does not answer: its calls are missing.\n", cli.Visible(station, ""))
	}
	if f.ObjectsSince != "" {
		fmt.Fprintf(w, "So many objects were called that only the calls from %s on count below.\n", cli.Visible(f.ObjectsSince, ""))
	}
	if f.Others.Calls > 0 {
		fmt.Fprintf(w, "%s of objects that are not listed: %d failed\n", cli.Counted(int(f.Others.Calls), "call", "calls"), f.Others.Errors)
	}
}
