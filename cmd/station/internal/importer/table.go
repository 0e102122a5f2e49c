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
	cells map[string]string // by the names of the columns, or column_5 for one beyond the header
}

// rows calls each with the rows of a table that has the column key; none if there is no such file. A line that
// cannot be read is left out, and costs no other line.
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
			return fmt.Errorf("%s: the first line does not name the column %s", file, key)
		case header == nil:
			header = cells
		case !ended:
			o.leave(file, r.line, "the last line is not complete", r.text)
		case cells == nil:
			o.leave(file, r.line, "a quote is missing, or one too many", r.text)
		case !utf8.ValidString(r.text):
			o.leave(file, r.line, "it is not UTF-8", r.text)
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

// record reads the first record of a table that Python's csv module wrote, and says
// how many bytes it has. One that cannot be read is nil and ends with its line: a
// quote that was never closed would else take the lines behind it.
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
	if bytes.Contains(text, []byte("\r\n")) { // of which package csv makes "\n", in quotes too
		cells, _, _ = read(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\r\r\n")))
	}
	return cells, n
}

// value is a number where Python writes that number in this way, and else the text:
// 007, 1e5, True and None are texts.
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

// encode gives a value as JSON, with < and & as they are.
func encode(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSpace(b.Bytes()), err
}

// moment reads a time of Python's datetime. Without a zone it is UTC.
func moment(text string) (time.Time, bool) {
	text = strings.Replace(text, " ", "T", 1)
	for _, zone := range []string{"", "Z"} {
		if t, err := time.Parse(time.RFC3339, text+zone); err == nil {
			return t.UTC(), true
		}
	}
	return time.Time{}, false
}
