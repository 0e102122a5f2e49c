package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// object is a JSON object with undecoded values.
type object = map[string]json.RawMessage

// page is one page of a list.
type page struct {
	response json.RawMessage   // the raw response
	rows     []json.RawMessage // the list's items
}

// pageSize is the number of items per request for commands with a --limit flag, which list versions, state rows or log entries. Paging
// keeps responses small, since one log entry can be up to 64 KiB. The station returns all other lists in full.
const pageSize = 500

// pages iterates over a list's pages until --limit items have been read. If the limit is 0, it reads all items. name is the
// response field that holds the list.
func (c *call) pages(path, name string) iter.Seq2[page, error] {
	return func(yield func(page, error) bool) {
		limit, cursor := c.limit(), ""
		for left := limit; ; {
			at := path
			if c.Flags().Lookup("limit") != nil {
				n := pageSize
				if limit > 0 {
					n = min(left, n)
				}
				at = query(at, "limit", strconv.Itoa(n))
			}
			if cursor != "" {
				at = query(at, "cursor", cursor)
			} else {
				at = c.withFlags(at, "offset") // the cursor is already past the skipped rows
			}
			p, next, err := c.page(at, name)
			left -= len(p.rows)
			if !yield(p, err) || err != nil || next == "" || limit > 0 && left <= 0 {
				return
			}
			cursor = next
		}
	}
}

func (c *call) page(path, name string) (p page, next string, err error) {
	if err := c.getJSON(path, &p.response); err != nil {
		return p, "", err
	}
	var members object
	if err = json.Unmarshal(p.response, &members); err == nil {
		err = json.Unmarshal(members[name], &p.rows)
	}
	if err != nil {
		err = c.noStation("its response does not include a valid %q list: %w", name, err)
	}
	return p, cell("", members["next_cursor"]), err
}

// encoded returns v as JSON without HTML escaping.
func encoded(v any) json.RawMessage {
	text, _ := apitypes.Marshal(v) // strings and values that were decoded from JSON can always be encoded
	return bytes.TrimSpace(text)
}

// allPages merges all pages of a list into one: the last response, with the items of all pages.
func (c *call) allPages(path, name string) (all page, err error) {
	pages := 0
	for p, err := range c.pages(path, name) {
		if err != nil {
			return all, err
		}
		all, pages = page{p.response, append(all.rows, p.rows...)}, pages+1
	}
	if pages > 1 {
		var merged object
		_ = json.Unmarshal(all.response, &merged) // cannot fail: the response has already been decoded once
		merged[name], merged["count"] = encoded(all.rows), encoded(len(all.rows))
		all.response = encoded(merged)
	}
	return all, nil
}

// decodePages is like allPages, but also decodes the merged response into result.
func (c *call) decodePages(path, name string, result any) (page, error) {
	all, err := c.allPages(path, name)
	if err != nil {
		return all, err
	}
	if err := json.Unmarshal(all.response, result); err != nil {
		return all, c.noStation("%w", err)
	}
	return all, nil
}

// list fetches and prints a list.
func (c *call) list(path, name, columns string) error {
	all, err := c.allPages(path, name)
	if err != nil {
		return err
	}
	return c.printList(all, columns)
}

// printList prints a list, or with -o json the station's response. columns is a space-separated list of field names,
// each optionally written as HEADING=FIELD.
func (c *call) printList(all page, columns string) error {
	if c.text("output") == cli.JSON {
		return cli.PrintJSON(c.OutOrStdout(), bytes.NewReader(append(all.response, '\n')))
	}
	head := strings.Fields(columns)
	from := slices.Clone(head)
	for i, column := range head {
		if title, member, ok := strings.Cut(column, "="); ok {
			head[i], from[i] = title, member
		}
	}
	r := cli.NewRows(c.Command, head...)
	for _, raw := range all.rows {
		var row object
		if err := json.Unmarshal(raw, &row); err != nil {
			return c.noStation("%w", err)
		}
		r.Add(cells(row, from...)...)
	}
	return r.Flush()
}

// cells formats the named fields of o.
func cells(o object, names ...string) []string {
	shown := make([]string, len(names))
	for i, name := range names {
		shown[i] = cell(name, o[name])
	}
	return shown
}

// cell formats a field for a table. A state value is always shown as JSON.
func cell(name string, value json.RawMessage) string {
	var s string
	switch {
	case name == "value":
	case strings.HasSuffix(name, "_seconds"):
		return formatSeconds(value)
	case string(value) == "true":
		return "yes"
	case string(value) == "false":
		return "no"
	case json.Unmarshal(value, &s) == nil || len(value) == 0:
		return s
	}
	return string(value)
}

// formatSeconds formats a number of seconds as a duration, such as 12ms, 3.4s or 2m5s.
func formatSeconds(value json.RawMessage) string {
	var seconds float64
	if json.Unmarshal(value, &seconds) != nil {
		return string(value)
	}
	return formatDuration(time.Duration(seconds * float64(time.Second)))
}

// formatDuration rounds d to a precision that suits its magnitude.
func formatDuration(d time.Duration) string {
	switch {
	case d >= time.Minute:
		d = d.Round(time.Second)
	case d >= time.Second:
		d = d.Round(100 * time.Millisecond)
	}
	return d.Round(time.Millisecond).String()
}

// nonZero formats a number, and returns an empty cell for 0.
func nonZero[T int | uint64](n T) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
