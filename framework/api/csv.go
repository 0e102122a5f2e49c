package api

import (
	"context"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tidwall/gjson"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/sdk/id"
)

// exportCSV serves GET /api/objects/{id}/state/csv. It encodes the rows twice. The first pass only measures the size, so that clients can
// show download progress even though the station never holds the whole file.
func (x stateHandler) exportCSV(ctx context.Context, object id.Object, p args) error {
	release, err := x.req.acquireSlot(exportSlots, exportsPerToken)
	if err != nil {
		return err
	}
	defer release()
	var table *csvTable
	size := 0
	err = x.runQuery(ctx, object, p, func(q stateQuery) (err error) {
		table, err = newCSVTable(q, pageOf(p, math.MaxInt))
		if err != nil {
			return err
		}
		return table.encode(func(chunk []byte) error {
			size += len(chunk)
			return q.budget(len(chunk))
		})
	})
	if err != nil {
		return err
	}
	header := x.req.w.Header()
	header["Content-Type"] = []string{"text/csv; charset=utf-8"}
	header["Content-Length"] = []string{strconv.Itoa(size)}
	header["Content-Disposition"] = []string{`attachment; filename="` + string(object) + `.csv"`} // an object ID needs no escaping
	header["Cache-Control"] = []string{"no-store"}
	x.req.headerSent = true
	x.req.w.WriteHeader(http.StatusOK)
	if x.req.r.Method != http.MethodHead && table.writeTo(ctx, x.req.w) != nil {
		panic(http.ErrAbortHandler) // the client has disconnected, or its token is no longer valid
	}
	return nil
}

// csvTable is the result of a query, arranged for CSV export. It has a column for the key and one for each field of the JSON values. It
// also has a column for the whole value if some row cannot be represented by its fields, and a column for the expiration time if any row
// has one.
type csvTable struct {
	query.Shape
	rows     []query.Row
	state    *memtable.State
	expiring bool
}

func newCSVTable(q stateQuery, page query.Page) (_ *csvTable, err error) {
	t := &csvTable{state: q.state}
	t.rows, _, err = q.rows.Find(q.filter, page, q.budget)
	if err != nil {
		return nil, err
	}
	t.expiring = slices.ContainsFunc(t.rows, func(r query.Row) bool { return !q.state.Expires(r.Key).IsZero() })
	t.Shape, err = q.rows.Shape(q.filter, q.budget)
	return t, err
}

func (t *csvTable) writeTo(ctx context.Context, w io.Writer) error {
	return t.encode(func(chunk []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		_, err := w.Write(chunk)
		return err
	})
}

// encode encodes the table as RFC 4180 CSV and passes it to write in chunks. It stops if write returns an error.
func (t *csvTable) encode(write func(chunk []byte) error) error {
	b := t.appendHeader([]byte("\ufeff")) // without a byte order mark, Excel assumes a legacy encoding
	cells := make([]gjson.Result, len(t.Members))
	for _, row := range t.rows {
		if len(b) >= streamChunkSize {
			if err := write(b); err != nil {
				return err
			}
			b = b[:0]
		}
		b = t.appendRow(b, row, cells)
	}
	return write(b)
}

func (t *csvTable) appendHeader(b []byte) []byte {
	unique := func(name string) string {
		for slices.Contains(t.Members, name) {
			name = "_" + name
		}
		return name
	}
	b = append(b, unique("key")...)
	for _, name := range t.Members {
		b = appendCSVText(append(b, ','), name)
	}
	if t.Other {
		b = append(b, ","+unique("value")...)
	}
	if t.expiring {
		b = append(b, ","+unique("expires_at")...)
	}
	return append(b, "\r\n"...)
}

// appendRow appends one record. cells is scratch space with one element per member.
func (t *csvTable) appendRow(b []byte, row query.Row, cells []gjson.Result) []byte {
	clear(cells)
	value := gjson.ParseBytes(row.Value)
	covered := false // the cells hold the whole value
	if value.IsObject() {
		listed, all := 0, 0
		value.ForEach(func(name, member gjson.Result) bool {
			all++
			if i, ok := slices.BinarySearch(t.Members, name.Str); ok {
				cells[i] = member
				listed++
			}
			return true
		})
		covered = all > 0 && listed == all
	}
	b = appendCSVText(b, row.Key)
	for i := range cells {
		b = appendCSVValue(append(b, ','), &cells[i])
	}
	if t.Other {
		b = append(b, ',')
	}
	if !covered {
		b = appendCSVValue(b, &value)
	}
	if t.expiring {
		b = append(b, ","+apitypes.Time(t.state.Expires(row.Key)).String()...)
	}
	return append(b, "\r\n"...)
}

// appendCSVValue appends a string as text, null as an empty cell, and any other value as JSON.
func appendCSVValue(b []byte, v *gjson.Result) []byte {
	switch v.Type {
	case gjson.Null:
		return b
	case gjson.String:
		return appendCSVText(b, v.Str)
	case gjson.JSON:
		return appendCSVText(b, v.Raw)
	default:
		return append(b, v.Raw...)
	}
}

// appendCSVText appends a cell. The text may come from visitors, so it is prefixed with an apostrophe if a spreadsheet could run it as a
// formula (https://owasp.org/www-community/attacks/CSV_Injection).
func appendCSVText(b []byte, s string) []byte {
	if strings.IndexAny(strings.TrimLeftFunc(s, isInvisible), "=+-@＝＋－＠") == 0 {
		s = "'" + s
	}
	if !strings.ContainsAny(s, "\",;\t\r\n") { // some spreadsheets also split at semicolons and tabs
		return append(b, s...)
	}
	return append(b, `"`+strings.ReplaceAll(s, `"`, `""`)+`"`...)
}

// isInvisible reports whether a spreadsheet might skip a character at the start of a cell.
func isInvisible(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }
