package stationlib

import (
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// csvParse implements csv.parse(text, {separator, header}). It returns a list of rows, or nil and an error message.
func csvParse(L *lua.LState) int {
	text, options := engine.String(L, 1), L.OptTable(2, L.CreateTable(0, 0))
	onlyOptions(L, "csv.parse", options, "separator", "header")
	header := options.RawGetString("header")
	if header != lua.LNil && header.Type() != lua.LTBool {
		L.RaiseError("csv.parse: header must be true or false, not %s", luavalue.Shown(header))
	}
	separator := csvSeparator(L, "csv.parse", options, 0)
	engine.Charge(L, len(text)/16)
	scanner, err := newCSVScanner(L, text, separator)
	if err != nil {
		return engine.Nothing(L, "csv.parse", err.Error())
	}
	rows := luavalue.NewArray(L, 0)
	L.Push(rows) // keep the table on the stack so that it counts toward the memory limit
	err = readCSVRows(L, scanner, rows, header != lua.LFalse)
	if err != nil {
		return engine.Nothing(L, "csv.parse", err.Error())
	}
	return engine.Return(L, rows)
}

// newCSVScanner decodes text and positions a scanner at the first row. If separator is 0, it is detected from the text.
func newCSVScanner(L *lua.LState, text string, separator rune) (*csvScanner, error) {
	text, err := decodeCSV(L, text)
	if err != nil {
		return nil, err
	}
	s := &csvScanner{text: text}
	declared, err := s.separatorLine()
	if err != nil {
		return nil, err
	}
	switch {
	case declared != 0 && separator != 0 && declared != separator:
		return nil, fmt.Errorf("the file declares the separator %q, but the separator option is %q", declared, separator)
	case declared != 0:
		separator = declared
	case separator == 0:
		engine.Charge(L, len(text)/8)
		separator, err = detectSeparator(*s)
	}
	s.setSeparators(string(separator))
	engine.Reserve(L, 4*len(text)+80*strings.Count(text, string(separator))) // enough for the buffers if the text is a single row
	engine.Charge(L, len(text)/4)
	return s, err
}

// readCSVRows appends the remaining CSV rows to the rows table. If header is true, each row becomes a table keyed by the column
// names in the first row. Otherwise each row becomes a list.
func readCSVRows(L *lua.LState, s *csvScanner, rows *lua.LTable, header bool) error {
	var names, fields []string
	for s.nextRow() {
		start := s.pos
		var err error
		fields, err = s.row(fields[:0])
		if err != nil {
			return err
		}
		cloneFields(L, fields)
		switch {
		case !header:
			row := luavalue.NewArray(L, len(fields))
			for _, v := range fields {
				row.Append(lua.LString(v))
			}
			rows.Append(row)
		case names == nil:
			names = slices.Clone(fields)
			name := duplicateName(names)
			if name != "" {
				return fmt.Errorf("duplicate column name '%s': rename a column, or set header = false", textutil.Clip(name, 64))
			}
		case len(fields) != len(names):
			return fmt.Errorf("the first row has %d fields, but line %d has %d", len(names), s.lineAt(start), len(fields))
		default:
			row := L.CreateTable(0, len(fields))
			for i, v := range fields {
				if names[i] != "" {
					row.RawSetString(names[i], lua.LString(v))
				} else if v != "" {
					return s.errorAt(start, fmt.Sprintf("column %d has a value but no name: name the column, or set header = false", i+1))
				}
			}
			rows.Append(row)
		}
	}
	return nil
}

// duplicateName returns a non-empty name that occurs more than once, or "".
func duplicateName(names []string) string {
	seen := map[string]bool{}
	for _, name := range names {
		if name != "" && seen[name] {
			return name
		}
		seen[name] = true
	}
	return ""
}

// decodeCSV returns text as UTF-8 without a byte order mark.
func decodeCSV(L *lua.LState, text string) (string, error) {
	var err error
	switch {
	case strings.HasPrefix(text, "\xff\xfe"):
		text, err = fromUTF16(L, text, binary.LittleEndian)
	case strings.HasPrefix(text, "\xfe\xff"):
		text, err = fromUTF16(L, text, binary.BigEndian)
	}
	if err != nil {
		return "", err
	}
	if strings.Contains(text, "\x00") { // as in an Excel workbook, or in UTF-16 without a byte order mark
		return "", errors.New("this is not a CSV file: save the spreadsheet as CSV UTF-8")
	}
	if utf8.ValidString(text) {
		return strings.TrimLeft(text, "\uFEFF"), nil
	}

	// Assume Windows-1252 only if nothing suggests UTF-8 or another encoding.
	engine.Charge(L, len(text)/16)
	firstInvalid, windows1252 := -1, true
	for i, r := range text {
		switch {
		case r < utf8.RuneSelf:
		case r != utf8.RuneError || strings.HasPrefix(text[i:], "\uFFFD"):
			windows1252 = false
		default:
			if firstInvalid < 0 {
				firstInvalid = i
			}
			if strings.IndexByte(undefinedInWindows1252, text[i]) >= 0 {
				windows1252 = false
			}
		}
	}
	if !windows1252 {
		s := csvScanner{text: text}
		return "", s.errorAt(firstInvalid, "the text is not valid UTF-8: save the spreadsheet as CSV UTF-8")
	}
	return fromWindows1252(L, text), nil
}

const undefinedInWindows1252 = "\x81\x8d\x8f\x90\x9d"

// fromUTF16 converts text to UTF-8. Unlike the decoder in x/text, it rejects invalid input instead of replacing it.
func fromUTF16(L *lua.LState, text string, order binary.ByteOrder) (string, error) {
	engine.Reserve(L, len(text)/2*3)
	engine.Charge(L, len(text)/4)
	var b strings.Builder
	b.Grow(len(text) / 2 * 3)
	for len(text) >= 2 {
		r, size := rune(order.Uint16([]byte(text[:2]))), 2
		if utf16.IsSurrogate(r) {
			if len(text) < 4 {
				break
			}
			r, size = utf16.DecodeRune(r, rune(order.Uint16([]byte(text[2:4])))), 4
			if r == utf8.RuneError {
				break
			}
		}
		b.WriteRune(r)
		text = text[size:]
	}
	if text != "" {
		s := csvScanner{text: b.String()}
		return "", s.errorAt(b.Len(), "the text is not valid UTF-16: save the spreadsheet as CSV UTF-8")
	}
	return b.String(), nil
}

// csvScanner splits CSV text into fields.
//
// encoding/csv is unsuitable: it does not end a line at CR, it changes CRLF inside quoted fields,
// and it accepts a quote in an unquoted field only if it also accepts unterminated quotes.
type csvScanner struct {
	text       string
	pos        int
	delimiters string // the separators, CR and LF
}

func (s *csvScanner) setSeparators(separators string) { s.delimiters = separators + "\r\n" }

// lineAt returns the 1-based line number of byte offset pos.
func (s *csvScanner) lineAt(pos int) int {
	before := s.text[:pos]
	return 1 + strings.Count(before, "\n") + strings.Count(before, "\r") - strings.Count(before, "\r\n")
}

func (s *csvScanner) errorAt(pos int, problem string) error {
	return fmt.Errorf("line %d: %s", s.lineAt(pos), problem)
}

// nextRow skips empty lines and reports whether a row follows.
func (s *csvScanner) nextRow() bool {
	s.pos = len(s.text) - len(strings.TrimLeft(s.text[s.pos:], "\r\n"))
	return s.pos < len(s.text)
}

// These patterns match Excel's separator declaration, such as sep=; or "sep=;".
var (
	separatorLineStart   = regexp.MustCompile(`^[\r\n]*"?(?i:sep)=`)
	separatorLinePattern = regexp.MustCompile(`^(?:(?i:sep)=([^"\r\n])|"(?i:sep)=([^"\r\n])")(?:[\r\n]|$)`)
)

// separatorLine consumes a leading separator declaration and returns the separator, or 0 if there is none.
func (s *csvScanner) separatorLine() (rune, error) {
	if !s.nextRow() || !separatorLineStart.MatchString(s.text[s.pos:]) {
		return 0, nil
	}
	match := separatorLinePattern.FindStringSubmatch(s.text[s.pos:])
	if match != nil {
		separator, _ := utf8.DecodeRuneInString(match[1] + match[2])
		if validSeparator(separator) {
			s.pos += len(match[0])
			return separator, nil
		}
	}
	return 0, s.errorAt(s.pos, "sep= must be followed by one character and the end of the line")
}

// row appends the fields of the next row to fields.
func (s *csvScanner) row(fields []string) ([]string, error) {
	for {
		raw, separator, err := s.field()
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(raw, `"`) {
			raw = strings.ReplaceAll(raw[1:len(raw)-1], `""`, `"`)
		}
		fields = append(fields, raw)
		if separator == 0 {
			return fields, nil
		}
	}
}

// field consumes a field and the delimiter that follows. It returns the raw field, including any quotes, and the separator
// that follows the field. The separator is 0 at the end of a row.
func (s *csvScanner) field() (raw string, separator rune, err error) {
	start, rest := s.pos, s.text[s.pos:]
	var size int
	if strings.HasPrefix(rest, `"`) {
		size = quotedSize(rest)
		if size < 0 {
			return "", 0, s.errorAt(start, "a quoted field has no closing quote")
		}
	} else {
		size = strings.IndexAny(rest, s.delimiters)
		if size < 0 {
			size = len(rest)
		}
		// Some programs treat a quote after leading whitespace as the start of a quoted field, and others do not.
		if strings.HasPrefix(strings.TrimLeft(rest[:size], " \t"), `"`) {
			return "", 0, s.errorAt(start, "a quoted field has a space before its opening quote")
		}
	}
	next, width := utf8.DecodeRuneInString(rest[size:])
	if width > 0 && !strings.ContainsRune(s.delimiters, next) {
		return "", 0, s.errorAt(start, `a quoted field has text after its closing quote: write "" for a quote inside the field`)
	}
	s.pos += size + width
	if width == 0 || next == '\r' || next == '\n' {
		next = 0
	}
	return rest[:size], next, nil
}

// quotedSize returns the size of the quoted field that text starts with, or -1 if the field is unterminated.
func quotedSize(text string) int {
	for size := 1; ; size++ {
		i := strings.IndexByte(text[size:], '"')
		if i < 0 {
			return -1
		}
		size += i + 1
		if !strings.HasPrefix(text[size:], `"`) {
			return size
		}
	}
}

// detectableSeparators are the separators that csv.parse recognizes without an option. The comma is the default.
const detectableSeparators = ",;\t"

// separatorUse describes how a possible separator occurs outside quotes.
type separatorUse struct {
	separator rune
	first     int  // occurrences in the first row
	later     bool // the separator occurs after the first row
	missing   bool // at least one row lacks the separator
	uneven    bool // the number of occurrences varies from row to row
}

// detectSeparator infers the separator from the rows that s has not read yet. It returns an error if several are plausible.
func detectSeparator(s csvScanner) (rune, error) {
	ambiguous := errors.New(`the separator is ambiguous: set the separator option to ",", ";" or "\t"`)
	uses := countSeparators(s)
	candidates := slices.DeleteFunc(slices.Clone(uses), func(u separatorUse) bool { return u.first == 0 })
	if len(candidates) == 0 {
		// Either the file has a single column, or the first row is a title and the remaining rows use a non-default separator.
		if slices.ContainsFunc(uses[1:], func(u separatorUse) bool { return u.later }) {
			return 0, ambiguous
		}
		return uses[0].separator, nil
	}
	if len(candidates) > 1 {
		candidates = slices.DeleteFunc(candidates, func(u separatorUse) bool { return u.missing })
	}
	if len(candidates) == 0 {
		return 0, ambiguous
	}
	// If several separators occur in every row, the most frequent one wins, provided that it is the only separator whose count is
	// the same in all rows. A comma never wins by this rule, because decimal commas can also occur equally often in every row.
	slices.SortFunc(candidates, func(a, b separatorUse) int { return b.first - a.first })
	best := candidates[0]
	for _, other := range candidates[1:] {
		if best.uneven || !other.uneven || other.first == best.first || best.separator == ',' {
			return 0, ambiguous
		}
	}
	return best.separator, nil
}

// countSeparators counts each separator in detectableSeparators. It stops at a syntax error, which parsing reports later.
func countSeparators(s csvScanner) []separatorUse {
	s.setSeparators(detectableSeparators)
	uses := make([]separatorUse, len(detectableSeparators))
	for i, separator := range detectableSeparators {
		uses[i].separator = separator
	}
	for first := true; s.nextRow(); first = false {
		var counts [len(detectableSeparators)]int
		_, separator, err := s.field()
		for ; separator != 0; _, separator, err = s.field() {
			counts[strings.IndexRune(detectableSeparators, separator)]++
		}
		if err != nil && !first {
			break
		}
		for i, n := range counts {
			u := &uses[i]
			if first {
				u.first = n
			}
			u.later = u.later || !first && n > 0
			u.missing = u.missing || n == 0
			u.uneven = u.uneven || n != u.first
		}
		if err != nil {
			break
		}
	}
	return uses
}
