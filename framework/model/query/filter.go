package query

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/dbbasic/station/framework/internal/textutil"
)

// Limits of a filter.
const (
	MaxConditions   = 16
	MaxSearchFields = 16
)

// AllFields is the field name that makes a search cover a row's whole value.
const AllFields = "*"

// Filter selects the rows that satisfy all of its conditions and contain all of its search words. The zero value selects every row.
type Filter struct {
	conditions []condition
	words      []string // folded
	within     *projection
}

// condition selects the rows whose cell is in a range or a list, or is an array with a given item.
type condition struct {
	field    *projection
	from, to string   // the range from <= cell < to; used if list is nil
	list     []string // sorted
	negated  bool
	item     string // if not empty, the cell of the item, which replaces the range and the list
}

// NewFilter parses a filter. where is either empty or JSON that holds one condition, such as ["total", ">=", 100], or an array of
// conditions. search holds the words to search for, and within lists the fields to search. Error messages are suitable for display to the
// author of the query.
func NewFilter(where, search string, within []string) (f Filter, err error) {
	f.conditions, err = parseWhere(where)
	if err != nil {
		return Filter{}, err
	}
	if len(within) > MaxSearchFields {
		return Filter{}, fmt.Errorf("within is limited to %d fields", MaxSearchFields)
	}
	if search != "" && len(within) == 0 {
		return Filter{}, ErrNoSearchFields
	}
	if slices.Contains(within, AllFields) {
		within = []string{WholeValue}
	}
	f.within, err = newProjection(forSearching, within...)
	if err != nil {
		return Filter{}, fmt.Errorf("within: %w", err)
	}
	f.words = strings.Fields(string(appendFolded(nil, search)))
	slices.Sort(f.words)
	f.words = slices.Compact(f.words)
	return f, nil
}

// ErrNoSearchFields is returned for a search that does not name its fields.
var ErrNoSearchFields = errors.New(`search requires within, which is a list of fields, or "*" for all fields`)

// isList reports whether v is an array. An empty object also counts because that is how an empty Lua table is encoded.
func isList(v gjson.Result) bool { return v.IsArray() || v.Raw == "{}" }

func items(list gjson.Result) []gjson.Result {
	if !list.IsArray() {
		return nil
	}
	return list.Array()
}

func parseWhere(where string) ([]condition, error) {
	if where == "" {
		return nil, nil
	}
	if !json.Valid([]byte(where)) { // unlike gjson, encoding/json limits the nesting depth
		return nil, errors.New(`where is not valid JSON; a condition looks like ["status", "=", "open"]`)
	}
	all := gjson.Parse(where)
	if !isList(all) {
		return nil, errors.New("where must be a condition or a list of conditions; a condition lists a field, an operator and a value")
	}
	list := items(all)
	if len(list) > 0 && list[0].Type != gjson.JSON {
		list = []gjson.Result{all}
	}
	if len(list) > MaxConditions {
		return nil, fmt.Errorf("where is limited to %d conditions", MaxConditions)
	}
	conditions := make([]condition, len(list))
	for i := range list {
		if err := conditions[i].parse(items(list[i])); err != nil {
			return nil, fmt.Errorf("condition %d: %w", i+1, err)
		}
	}
	return conditions, nil
}

func (c *condition) parse(parts []gjson.Result) (err error) {
	if len(parts) == 2 && slices.Contains(operators, parts[1].Str) {
		return errors.New(`the value is missing; to match a missing field, use the operator "is" with null (json.null in Lua)`)
	}
	if len(parts) != 3 || parts[0].Type != gjson.String {
		return errors.New("expected a list of three items: a field, an operator and a value")
	}
	c.field, err = newProjection(forComparing, parts[0].Str)
	if err != nil {
		return err
	}
	operator, value := parts[1].Str, parts[2]
	switch {
	case !slices.Contains(operators, operator):
		return fmt.Errorf("there is no operator %s; use one of %s", textutil.Clip(parts[1].Raw, 64), strings.Join(operators, ", "))
	case operator == "in":
		return c.parseList(value)
	case operator == "is", operator == "is not":
		if value.Type != gjson.Null {
			return fmt.Errorf(`the operator %q works only with null; to compare with a value, use "=" or "!="`, operator)
		}
		c.list, c.negated = []string{""}, operator == "is not"
		return nil
	}
	if err := checkOperand(operator, value); err != nil {
		return err
	}
	cell := string(appendExact(nil, value))
	next := cell + "\x00" // the smallest string that is greater than cell
	switch operator {
	case "=", "!=":
		c.list, c.negated = []string{cell}, operator == "!="
	case "contains":
		c.item = cell
	case "<":
		c.from, c.to = cell[:1], cell
	case "<=":
		c.from, c.to = cell[:1], next
	case ">":
		c.from, c.to = next, string(cell[0]+1)
	case ">=":
		c.from, c.to = cell, string(cell[0]+1)
	}
	return nil
}

var operators = []string{"=", "!=", "<", "<=", ">", ">=", "in", "contains", "is", "is not"}

// checkOperand validates a value that may come from a visitor. It rejects null because ["token", "=", null] would otherwise select every
// row that has no token.
func checkOperand(operator string, value gjson.Result) error {
	switch value.Type {
	case gjson.JSON:
		return errors.New("a field can be compared only with a string, a number or a boolean")
	case gjson.Null:
		return fmt.Errorf(`the operator %q does not accept null; to test for a missing field, use "is" or "is not"`, operator)
	default:
		return nil
	}
}

func (c *condition) parseList(values gjson.Result) error {
	if !isList(values) {
		return errors.New(`the operator "in" requires a list of values`)
	}
	c.list = []string{}
	for _, v := range items(values) {
		if err := checkOperand("in", v); err != nil {
			return err
		}
		c.list = append(c.list, string(appendExact(nil, v)))
	}
	slices.Sort(c.list)
	return nil
}

// match returns the rows of a block that have the prefix and pass the filter. It fails only if the Budget returns an error.
func (f *Filter) match(b *block, prefix string, m *meter) (rowSet, error) {
	rows := b.withPrefix(prefix)
	m.steps += 2
	for i := 0; i < len(f.conditions) && !rows.empty(); i++ {
		c := &f.conditions[i]
		col := b.column(c.field, &m.steps)
		m.steps += 8 + 4*min(len(c.list), col.distinct()) + len(col.cells)/1024
		switch {
		case c.item != "":
			rows.intersect(col.withItem(c.item, &m.steps))
		case c.list == nil:
			rows.intersect(col.between(c.from, c.to))
		case c.negated:
			rows.subtract(col.among(c.list))
		default:
			rows.intersect(col.among(c.list))
		}
	}
	if len(f.words) == 0 || rows.empty() {
		return rows, nil
	}
	col := b.column(f.within, &m.steps)
	for i := 0; i < len(f.words) && !rows.empty(); i++ {
		m.steps += 8 + len(col.cells)/64
		rows.intersect(col.containing(f.words[i]))
		if err := m.report(); err != nil { // a visitor chooses the number of words
			return rowSet{}, err
		}
	}
	return rows, nil
}
