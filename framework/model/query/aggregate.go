package query

import (
	"fmt"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/internal/textutil"
)

// MaxGroups is the maximum number of groups in a result.
const MaxGroups = 1000

// maxGroupBytes limits the total size of the groups' values.
const maxGroupBytes = 4 << 20

// Total summarizes a set of rows.
type Total struct {
	Count int
	Sum   float64 // added up in key order; values that are not numbers count as 0. Overflow results in an infinity.
}

// Group is the Total of the rows that have the same value in a field.
type Group struct {
	Value []byte // JSON; null also stands for a missing field
	Total
}

// Count counts the rows that pass the filter. If sum is not empty, Count also totals the field with that name. It returns an error if the
// field name is invalid or if budget returns an error.
func (r Rows) Count(f Filter, sum string, budget Budget) (Total, error) {
	groups, err := r.aggregate(f, nil, sum, budget)
	if err != nil || len(groups) == 0 {
		return Total{}, err
	}
	return *groups[""], nil
}

// Group is like Count, but returns a Total for each distinct value of the field named in the by argument. Values are compared exactly, and
// the groups are in ascending order. Group also returns an error if there are more than MaxGroups groups.
func (r Rows) Group(f Filter, by, sum string, budget Budget) ([]Group, error) {
	field, err := newProjection(forComparing, by)
	if err != nil {
		return nil, fmt.Errorf("by: %w", err)
	}
	totals, err := r.aggregate(f, field, sum, budget)
	if err != nil {
		return nil, err
	}
	groups := make([]Group, 0, len(totals))
	for _, cell := range slices.Sorted(maps.Keys(totals)) {
		value, err := jsonOf(cell)
		if err != nil {
			return nil, fmt.Errorf("by: %w", err)
		}
		groups = append(groups, Group{value, *totals[cell]})
	}
	return groups, nil
}

// aggregate returns the totals, keyed by each group's cell. If by is nil, all rows form one group whose cell is empty.
func (r Rows) aggregate(f Filter, by *projection, sum string, budget Budget) (_ map[string]*Total, err error) {
	var addends *projection
	if sum != "" {
		addends, err = newProjection(forComparing, sum)
		if err != nil {
			return nil, fmt.Errorf("sum: %w", err)
		}
	}
	a := aggregation{totals: map[string]*Total{}}
	m := r.newMeter(budget)
	for _, b := range r.blocks {
		rows, err := f.match(b, r.prefix, m)
		if err != nil {
			return nil, err
		}
		switch {
		case rows.empty():
		case by == nil && addends == nil:
			a.total("").Count += rows.len()
		default:
			groups, numbers := keyOrder, keyOrder
			if by != nil {
				groups = b.column(by, &m.steps)
			}
			if addends != nil {
				numbers = b.column(addends, &m.steps)
			}
			a.add(&rows, groups, numbers)
			m.steps += rows.len()/4 + groups.distinct() + len(groups.cells)/256
		}
		if len(a.totals) > MaxGroups || a.bytes > maxGroupBytes {
			return nil, fmt.Errorf("the result exceeds the limit of %d groups or %s; add a condition, or group by another field",
				MaxGroups, textutil.Size(maxGroupBytes))
		}
		if err := m.report(); err != nil {
			return nil, err
		}
	}
	return a.totals, m.report()
}

type aggregation struct {
	totals map[string]*Total
	bytes  int // total length of the cells in totals
}

func (a *aggregation) total(cell string) *Total {
	t := a.totals[cell]
	if t == nil {
		t = &Total{}
		a.totals[cell] = t
		a.bytes += len(cell)
	}
	return t
}

// add adds a block's rows to their groups.
func (a *aggregation) add(rows *rowSet, groups, numbers *column) {
	var byCode [maxBlockRows]*Total
	for row := range rows.all() {
		code := groups.codes[row]
		if byCode[code] == nil {
			byCode[code] = a.total(groups.cell(int(code)))
		}
		byCode[code].Count++
		byCode[code].Sum += numberOf(numbers.cellOf(row))
	}
}
