package query

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/keyspace"
)

// MaxMembers is the maximum number of names in a Shape.
const MaxMembers = 100

// Shape describes the columns needed to display a set of rows as a table.
type Shape struct {
	Members []string // the names of the rows' top-level members, sorted
	Other   bool     // some value is not an object, is an empty object, or has a member that is not listed
}

// Shape returns the shape of the rows that pass the filter. It fails only if budget returns an error.
func (r Rows) Shape(f Filter, budget Budget) (Shape, error) {
	p, err := newProjection(forListing, WholeValue)
	if err != nil {
		return Shape{}, err
	}
	var shape Shape
	members := map[string]bool{}
	m := r.newMeter(budget)
	for _, b := range r.blocks {
		var seen [maxBlockRows]bool // by code; most rows have the same members
		rows, err := f.match(b, r.prefix, m)
		if err != nil {
			return Shape{}, err
		}
		var names *column
		for row := range rows.all() {
			if names == nil {
				names = b.column(p, &m.steps)
			}
			if seen[names.codes[row]] {
				continue
			}
			seen[names.codes[row]] = true
			for name := range strings.SplitSeq(names.cellOf(row), keyspace.Infinity) {
				m.steps++
				if name == "" || len(members) == MaxMembers && !members[name] {
					shape.Other = true
				} else {
					members[name] = true
				}
			}
		}
		if err := m.report(); err != nil {
			return Shape{}, err
		}
	}
	shape.Members = slices.Sorted(maps.Keys(members))
	return shape, nil
}

// appendMembers appends the names of an object's members, separated by keyspace.Infinity. A name that is too long to use in a query is
// replaced with an empty string. Values other than objects have no members.
func appendMembers(b []byte, v gjson.Result) []byte {
	if !v.IsObject() {
		return b
	}
	separator := ""
	v.ForEach(func(name, _ gjson.Result) bool {
		b = append(b, separator...)
		if len(name.Str) <= maxFieldName/2 { // FieldName may double the length
			b = append(b, name.Str...)
		}
		separator = keyspace.Infinity
		return true
	})
	return b
}

// SetField returns a copy of a JSON document in which a field has the given value. The other members keep their text and their
// order, and a new member is inserted in sorted order. SetField returns an error if the name is invalid, or if the field's parent
// is not an object.
func SetField(document []byte, name string, value []byte) ([]byte, error) {
	path, err := splitField(name)
	if err != nil {
		return nil, err
	}
	return setMember(gjson.ParseBytes(document), path, value)
}

func setMember(parent gjson.Result, path []string, value []byte) ([]byte, error) {
	if len(path) == 0 {
		return value, nil
	}
	if !parent.IsObject() {
		return nil, errors.New("only an object has fields")
	}
	var names, members []string
	var old gjson.Result
	parent.ForEach(func(name, v gjson.Result) bool {
		if name.Str == path[0] {
			old = v
		}
		names = append(names, name.Str)
		members = append(members, name.Raw+":"+v.Raw)
		return true
	})
	value, err := setMember(old, path[1:], value)
	if err != nil {
		return nil, err
	}
	name, _ := textutil.JSON(path[0]) // encoding a string cannot fail
	member := string(name) + ":" + string(value)
	if i := slices.Index(names, path[0]); i >= 0 {
		members[i] = member
	} else {
		i, _ = slices.BinarySearch(names, path[0])
		members = slices.Insert(members, i, member)
	}
	return []byte("{" + strings.Join(members, ",") + "}"), nil
}
