package client

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/id"
)

const auditPath = "/api/audit"

// auditFilters lists the fields that are allowed in a FIELD=VALUE argument.
var auditFilters = []string{"actor", "client", "action", "target", "outcome", "request_id"}

// auditPrinter reads and prints the audit trail.
type auditPrinter struct {
	*call
	cli.Paint
	path    string       // with the filters
	rows    *cli.Rows    // nil unless the format is TSV
	missing []id.Station // the stations that did not respond to the last request
}

func printAudit(c *call) error {
	path, err := auditQuery(c)
	if err != nil {
		return err
	}
	if c.is("follow") {
		if err := c.checkFollowFlags(); err != nil {
			return err
		}
	}
	p := &auditPrinter{call: c, Paint: cli.Painting(c.OutOrStdout()), path: path}
	if c.text("output") == cli.TSV {
		p.rows = cli.NewRows(c.Command, "entry_id", "timestamp", "actor", "via", "client", "action", "object_id", "target", "detail",
			"outcome", "code", "request_id", "station_id")
	}
	cursor, err := p.printNewest()
	if err != nil || !c.is("follow") {
		return err
	}
	return p.poll(cursor)
}

// auditQuery returns the API path for the entries that match the command's arguments and flags.
func auditQuery(c *call) (string, error) {
	path := auditPath
	add := func(parameter, value string) {
		if value != "" {
			path = query(path, parameter, value)
		}
	}
	for i, arg := range c.args {
		name, value, isFilter := strings.Cut(arg, "=")
		switch {
		case i == 0 && !isFilter:
			if _, err := objectPath(arg); err != nil {
				return "", err
			}
			object, _, _ := strings.Cut(arg, "@")
			add("object", object)
		case value == "" || !slices.Contains(auditFilters, name):
			return "", cli.Usage("%q is not a filter; use FIELD=VALUE with one of the fields %s", arg, strings.Join(auditFilters, ", "))
		default:
			add(name, value)
		}
	}
	add("q", c.text("query"))
	add("since", resolveAge(c.text("since")))
	add("until", resolveAge(c.text("until")))
	return path, nil
}

// fetch returns one page of entries and warns about each station that has stopped responding.
func (p *auditPrinter) fetch(order, cursor string, limit int) (page apitypes.AuditPage, err error) {
	path := query(p.path, "order", order, "limit", strconv.Itoa(limit))
	if cursor != "" {
		path = query(path, "cursor", cursor)
	}
	if err := p.getJSON(path, &page); err != nil {
		return page, err
	}
	for _, station := range page.MissingStations {
		if !slices.Contains(p.missing, station) {
			p.warn(fmt.Sprintf("the station %q is not responding, so its audit entries are not listed", station))
		}
	}
	p.missing = page.MissingStations
	return page, nil
}

// printNewest prints up to --limit of the newest entries in chronological order and returns the cursor for later entries.
func (p *auditPrinter) printNewest() (follow string, err error) {
	var entries []apitypes.AuditEntry
	for cursor := ""; ; {
		size := pageSize
		if p.limit() > 0 {
			size = min(size, p.limit()-len(entries))
		}
		page, err := p.fetch("desc", cursor, size)
		if err != nil {
			return "", err
		}
		entries = append(entries, page.Entries...)
		follow, cursor = cmp.Or(follow, page.FollowCursor), page.NextCursor
		if cursor == "" || len(entries) == p.limit() {
			slices.Reverse(entries)
			return follow, p.print(entries)
		}
	}
}

// poll prints the entries after cursor as they are recorded. It returns nil when the command is interrupted.
func (p *auditPrinter) poll(cursor string) error {
	for connected := true; ; {
		page, err := p.fetch("asc", cursor, pageSize)
		switch {
		case p.Context().Err() != nil:
			return nil //nolint:nilerr // an interrupt is the normal way to stop
		case err == nil:
			if err := p.print(page.Entries); err != nil {
				return err
			}
			cursor = cmp.Or(page.NextCursor, page.FollowCursor)
		case !isTransient(err):
			return err
		case connected:
			p.warn("connection lost; waiting to reconnect")
		}
		connected = err == nil
		if page.NextCursor == "" {
			_ = p.pause(followPause) // the next request detects an interrupt
		}
	}
}

func (p *auditPrinter) print(entries []apitypes.AuditEntry) error {
	for i := range entries {
		var err error
		switch e := &entries[i]; {
		case p.rows != nil:
			p.rows.Add(e.EntryID, e.Timestamp.String(), e.Actor, e.Via, e.Client, e.Action, string(e.ObjectID), e.Target, e.Detail,
				e.Outcome, e.Code, e.RequestID, string(e.StationID))
		case p.text("output") == cli.JSON:
			err = cli.PrintText(p.OutOrStdout(), strings.NewReader(string(encoded(e))+"\n"))
		default:
			_, err = fmt.Fprintln(p.OutOrStdout(), p.line(e))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var outcomeColors = map[string]string{"denied": cli.Red, "failed": cli.Yellow, "unknown": cli.Yellow}

// line formats an entry like a log entry.
func (p *auditPrinter) line(e *apitypes.AuditEntry) string {
	outcome := p.In(outcomeColors[e.Outcome], fmt.Sprintf("%-7s", cli.Visible(e.Outcome, "")))
	line := fmt.Sprintf("%s %s  %s  %s", e.Timestamp, outcome, cli.Visible(e.Actor, ""), cli.Visible(e.Action, ""))
	fields := []string{
		"object", string(e.ObjectID), "target", e.Target, "detail", e.Detail, "code", e.Code,
		"via", e.Via, "client", e.Client, "request_id", e.RequestID,
	}
	for field := range slices.Chunk(fields, 2) {
		if field[1] != "" {
			line += "  " + p.In(cli.Gray, field[0]+"=") + cli.Visible(word(encoded(field[1])), "")
		}
	}
	return line
}
