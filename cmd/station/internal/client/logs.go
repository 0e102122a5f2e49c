package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// allLogs is the API path for the combined log of all objects.
const allLogs = "/api/logs"

func printLogs(c *call) (err error) {
	path, args := allLogs, c.args
	if len(args) > 0 && !strings.Contains(args[0], "=") {
		if path, err = objectPath(args[0]); err != nil {
			return err
		}
		path += "/logs"
		args = args[1:]
	}
	var filters []string
	add := func(parameter, value string) {
		if value != "" {
			filters = append(filters, parameter, value)
		}
	}
	add("level", c.text("level"))
	add("q", c.text("query"))
	for _, arg := range args {
		f, err := parseField(arg, "not in the form FIELD=VALUE")
		if err != nil {
			return err
		}
		if f.value != nil {
			return cli.Usage("log fields are matched as strings; use %s=VALUE", cli.Visible(f.name, ""))
		}
		filters = append(filters, "field."+f.name, f.text)
	}
	out := newEntries(c, path == allLogs)
	if c.is("follow") {
		return c.follow(path, filters, out)
	}
	add("since", resolveAge(c.text("since")))
	add("until", resolveAge(c.text("until")))
	return c.logs(query(path, filters...), out)
}

// resolveAge converts an age such as 90m, 12h or 7d to a timestamp. It returns any other string unchanged, for the station to
// parse.
func resolveAge(ago string) string {
	d, ok := parseDuration(ago)
	if !ok {
		return ago
	}
	return time.Now().Add(-d).UTC().Format(time.RFC3339Nano)
}

// parseDuration parses a non-negative duration with a unit, such as 90m or 7d.
func parseDuration(text string) (d time.Duration, ok bool) {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.Atoi(days); err == nil && n >= 0 && n < 1e5 {
			text = strconv.Itoa(24*n) + "h"
		}
	}
	d, err := time.ParseDuration(text)
	return d, err == nil && d >= 0 && text != "0"
}

// logs prints a log, oldest entry first. Without a limit it prints each page as it arrives; otherwise it collects the
// newest entries first.
func (c *call) logs(path string, out *entries) error {
	order := "desc"
	if c.limit() == 0 {
		order = "asc"
	}
	var newest []json.RawMessage
	for p, err := range c.pages(query(path, "order", order), "logs") {
		if err != nil {
			return err
		}
		out.printNote(p.response)
		newest = append(newest, p.rows...)
		if order == "asc" {
			slices.Reverse(newest)
			err, newest = out.printAll(newest), nil
		}
		if err != nil {
			return err
		}
	}
	return out.printAll(newest)
}

// entries prints log entries.
type entries struct {
	*call
	columns []string  // the built-in fields; all others were logged by the script
	rows    *cli.Rows // nil unless the format is TSV
	seen    *seen     // suppresses duplicates; nil to print all entries
	noted   bool      // printNote has run
	cli.Paint
}

func newEntries(c *call, all bool) *entries {
	e := &entries{call: c, columns: []string{"entry_id", "timestamp", "level", "message"}, Paint: cli.Painting(c.OutOrStdout())}
	if all {
		e.columns = append([]string{"object_id"}, e.columns...)
	}
	if c.text("output") == cli.TSV {
		e.rows = cli.NewRows(c.Command, append(e.columns, "fields")...)
	}
	return e
}

var levelColors = map[string]string{"DEBUG": cli.Gray, "WARNING": cli.Yellow, "ERROR": cli.Red, "CRITICAL": cli.Red}

// printNote says once what the search omits. A follower receives the new entries of all instances, so it gets no note.
func (p *entries) printNote(response []byte) {
	var page struct{ Note string }
	if !p.noted && !p.is("follow") && json.Unmarshal(response, &page) == nil {
		p.warn(page.Note)
	}
	p.noted = true
}

// printAll prints a newest-first list of entries in chronological order.
func (p *entries) printAll(list []json.RawMessage) error {
	for _, e := range slices.Backward(list) {
		if err := p.print(e); err != nil {
			return err
		}
	}
	return nil
}

func (p *entries) print(raw json.RawMessage) error {
	var entry object
	if err := json.Unmarshal(raw, &entry); err != nil {
		return p.noStation("%w", err)
	}
	if p.seen != nil && !p.seen.add(cell("", entry["object_id"])+" "+cell("", entry["entry_id"])) {
		return nil
	}
	if p.text("output") == cli.JSON {
		return cli.PrintText(p.OutOrStdout(), bytes.NewReader(append(raw, '\n')))
	}
	own := map[string]string{}
	var cells []string
	for _, name := range p.columns {
		own[name] = cell("", entry[name])
		cells = append(cells, own[name])
		delete(entry, name)
	}
	if p.rows != nil {
		p.rows.Add(append(cells, string(encoded(entry)))...)
		return nil
	}
	line := cli.Visible(own["timestamp"], "") + " " +
		p.In(levelColors[own["level"]], fmt.Sprintf("%-8s", cli.Visible(own["level"], ""))) + "  "
	if object, all := own["object_id"]; all {
		line += cli.Visible(object, "") + "  "
	}
	line += cli.Visible(own["message"], "")
	for _, name := range slices.Sorted(maps.Keys(entry)) {
		line += "  " + p.In(cli.Gray, cli.Visible(name, "")+"=") + cli.Visible(word(entry[name]), "")
	}
	_, err := fmt.Fprintln(p.OutOrStdout(), line)
	return err
}

// word formats a field value: a single word without quotes, and anything else as JSON.
func word(value json.RawMessage) string {
	var s string
	switch {
	case json.Unmarshal(value, &s) != nil:
		return string(value)
	case s == "", strings.ContainsAny(s, " \t\n\""):
		return string(encoded(s))
	}
	return s
}
