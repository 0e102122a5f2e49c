package importer

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// row is a line of a table.
type row struct {
	file  string
	line  int
	text  string
	cells map[string]string // by column name; a cell beyond the header is named like "column_5"
}

// rows passes every row of a table to the each callback. The table must have the column named by key. A missing file is
// treated as an empty table. A malformed line is skipped without affecting other lines.
func (o *object) rows(part, name, key string, each func(row) error) error {
	file := filepath.Join(part, o.name, name)
	if !slices.Contains(o.files, file) {
		return nil
	}
	data, err := os.ReadFile(filepath.Join(o.dir, file))
	if err != nil {
		return err
	}
	var header []string
	for line := 1; len(data) > 0; {
		cells, n := record(data)
		r := row{file: file, line: line, text: string(bytes.TrimRight(data[:n], "\r\n")), cells: map[string]string{}}
		ended := data[n-1] == '\n'
		line += bytes.Count(data[:n], []byte("\n"))
		data = data[n:]
		switch {
		case r.text == "":
		case header == nil && !slices.Contains(cells, key):
			return fmt.Errorf("%s: the header has no column named %q", file, key)
		case header == nil:
			header = cells
		case !ended:
			o.skip(file, r.line, "incomplete last line", r.text)
		case cells == nil:
			o.skip(file, r.line, "missing or unexpected quote", r.text)
		case !utf8.ValidString(r.text):
			o.skip(file, r.line, "invalid UTF-8", r.text)
		default:
			for i, cell := range cells {
				column := "column_" + strconv.Itoa(i+1)
				if i < len(header) {
					column = header[i]
				}
				r.cells[column] = cell
			}
			if err := each(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// record parses the first record of a table that Python's csv module wrote, and returns its length in bytes. For a
// malformed record it returns nil and the length of the first line, so that an unclosed quote does not consume the
// following lines.
func record(data []byte) (cells []string, n int) {
	read := func(b []byte) ([]string, int, error) {
		r := csv.NewReader(bytes.NewReader(b))
		r.Comma, r.FieldsPerRecord = '\t', -1
		cells, err := r.Read()
		return cells, int(r.InputOffset()), err
	}
	cells, n, err := read(data)
	if err != nil {
		line, _, _ := bytes.Cut(data, []byte("\n"))
		return nil, min(len(line)+1, len(data))
	}
	text := bytes.TrimRight(data[:n], "\r\n")
	if bytes.Contains(text, []byte("\r\n")) { // package csv turns "\r\n" into "\n", even inside quotes
		cells, _, _ = read(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\r\r\n")))
	}
	return cells, n
}

// value returns cell as a number if Python would format that number the same way, and as a string otherwise. For
// example, 007, 1e5, True and None remain strings.
func value(cell string) any {
	f, err := strconv.ParseFloat(cell, 64)
	format := byte('f')
	if f != 0 && math.Abs(f) < 1e-4 {
		format = 'e'
	}
	if err == nil && math.Abs(f) <= 1<<53 && strconv.FormatFloat(f, format, -1, 64) == strings.TrimSuffix(cell, ".0") {
		return f
	}
	return cell
}

// encode returns v as JSON without HTML escaping.
func encode(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSpace(b.Bytes()), err
}

// parseTime parses a Python datetime. The default time zone is UTC.
func parseTime(text string) (time.Time, bool) {
	text = strings.Replace(text, " ", "T", 1)
	for _, zone := range []string{"", "Z"} {
		if t, err := time.Parse(time.RFC3339, text+zone); err == nil {
			return t.UTC(), true
		}
	}
	return time.Time{}, false
}
