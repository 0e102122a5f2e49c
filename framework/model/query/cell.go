package query

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unsafe"

	"github.com/tidwall/gjson"

	"github.com/dbbasic/station/framework/internal/textutil"
)

// A cell encodes a JSON value as bytes that sort in the same order as the values. The first byte is the value's type. Null and missing
// fields are encoded as an empty cell.
const (
	boolCell   = 1
	numberCell = 2
	stringCell = 3
	tableCell  = 4 // an array or an object, followed by its JSON text
)

// SortBytes is the number of leading bytes of a string that determine its sort order. The limit keeps cursors short.
const SortBytes = 256

// maxFieldName is the maximum length of a field name in bytes.
const maxFieldName = 512

// WholeValue is the field name that refers to a row's whole value.
const WholeValue = "."

// field is a path through nested JSON objects. Each element is a member name, escaped for gjson. An empty path is the whole value.
type field []string

// parseField parses a field name such as "address.city". A backslash escapes the next character so that a member name can contain a dot.
// gjson's own path syntax is disabled because the name may come from a visitor.
func parseField(name string) (field, error) {
	members, err := splitField(name)
	for i := range members {
		members[i] = gjson.Escape(members[i])
	}
	return members, err
}

// splitField returns the member names in a field name.
func splitField(name string) ([]string, error) {
	if name == WholeValue {
		return nil, nil
	}
	if len(name) > maxFieldName {
		return nil, fmt.Errorf("a field name is limited to %d bytes", maxFieldName)
	}
	var f []string
	var member []byte
	for i := 0; i <= len(name); i++ {
		switch {
		case i < len(name)-1 && name[i] == '\\':
			i++
			member = append(member, name[i])
		case i < len(name) && name[i] != '.':
			member = append(member, name[i])
		case len(member) == 0:
			return nil, fmt.Errorf(`%q is not a field name; use a name such as "total" or "address.city"`, textutil.Clip(name, 64))
		default:
			f = append(f, string(member))
			member = nil
		}
	}
	return f, nil
}

// FieldName returns the name by which a query refers to a top-level member of a JSON object.
func FieldName(member string) string {
	name := strings.NewReplacer(`\`, `\\`, ".", `\.`).Replace(member)
	if name == AllFields || strings.HasPrefix(name, "-") { // see CheckSort
		return `\` + name
	}
	return name
}

// get returns the field's value in a JSON document. The result shares memory with the document.
func (f field) get(document []byte) gjson.Result {
	v := gjson.Parse(unsafe.String(unsafe.SliceData(document), len(document))) // avoids a copy; stored values never change
	for _, member := range f {
		if !v.IsObject() {
			return gjson.Result{}
		}
		v = gjson.Get(v.Raw, member)
	}
	return v
}

// purpose determines how a column encodes its values.
type purpose byte

const (
	forComparing purpose = iota // values are exact
	forSorting                  // strings are truncated; see appendSortKey
	forSearching                // all nested strings and numbers are folded, and each is followed by a space
	forListing                  // the names of an object's members; see appendMembers
)

// projection describes the contents of a column.
type projection struct {
	id      string // equal for projections with the same contents
	purpose purpose
	fields  []field // exactly one, except for searching
}

func newProjection(why purpose, names ...string) (*projection, error) {
	p := &projection{id: strconv.Itoa(int(why)), purpose: why}
	for _, name := range names {
		f, err := parseField(name)
		if err != nil {
			return nil, err
		}
		p.fields = append(p.fields, f)
		p.id += strconv.Quote(name)
	}
	return p, nil
}

// appendCell appends the cell for a row's value.
func (p *projection) appendCell(b, document []byte) []byte {
	if p.purpose == forSearching {
		for _, f := range p.fields {
			b = appendWords(b, f.get(document))
		}
		return b
	}
	v := p.fields[0].get(document)
	switch {
	case p.purpose == forListing:
		return appendMembers(b, v)
	case p.purpose == forSorting && v.Type == gjson.String:
		return appendSortKey(append(b, stringCell), v.Str[:min(len(v.Str), SortBytes)])
	case p.purpose == forSorting && v.Type == gjson.JSON:
		return append(b, tableCell)
	}
	return appendExact(b, v)
}

func appendExact(b []byte, v gjson.Result) []byte {
	switch v.Type {
	case gjson.False:
		return append(b, boolCell, 0)
	case gjson.True:
		return append(b, boolCell, 1)
	case gjson.Number:
		return binary.BigEndian.AppendUint64(append(b, numberCell), sortableBits(v.Num))
	case gjson.String:
		return append(append(b, stringCell), v.Str...)
	case gjson.JSON:
		return append(append(b, tableCell), v.Raw...)
	default:
		return b
	}
}

func appendWords(b []byte, v gjson.Result) []byte {
	switch v.Type {
	case gjson.String:
		return append(appendFolded(b, v.Str), ' ')
	case gjson.Number:
		return append(append(b, v.Raw...), ' ')
	case gjson.JSON:
		v.ForEach(func(_, item gjson.Result) bool {
			b = appendWords(b, item)
			return true
		})
		return b
	default:
		return b
	}
}

const signBit = 1 << 63

// sortableBits maps numbers to unsigned integers that sort in the same order. Positive and negative zero map to the same integer.
func sortableBits(f float64) uint64 {
	if f < 0 {
		return ^math.Float64bits(f)
	}
	return math.Float64bits(f) | signBit
}

// numberOf returns the number in a cell, or 0 if the cell has another type.
func numberOf(cell string) float64 {
	if cell == "" || cell[0] != numberCell {
		return 0
	}
	bits := binary.BigEndian.Uint64([]byte(cell[1:9]))
	if bits&signBit == 0 {
		return math.Float64frombits(^bits)
	}
	return math.Float64frombits(bits &^ signBit)
}

// jsonOf converts a cell back to JSON. The cell must hold an exact encoding of its value.
func jsonOf(cell string) ([]byte, error) {
	switch {
	case cell == "":
		return []byte("null"), nil
	case cell[0] == boolCell:
		return json.Marshal(cell[1] == 1)
	case cell[0] == numberCell:
		return json.Marshal(numberOf(cell))
	case cell[0] == stringCell:
		return json.Marshal(cell[1:])
	}
	return []byte(cell[1:]), nil
}
