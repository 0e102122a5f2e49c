package memtable

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/sdk/testenv"
)

// The reference implementation below uses only maps, encoding/json and loops.

type entry struct {
	value   any
	expires time.Time
}

// branch is a State together with the entries that it should contain.
type branch struct {
	state   State
	undo    UndoLog[Item]
	entries map[string]entry
	saved   map[string]entry // the entries when undo was last emptied
	now     time.Time
}

func (b *branch) write(key string, value []byte) {
	b.undo.Touch(&b.state, key)
	if value == nil {
		b.state.Remove(key)
	} else {
		b.state.Put(key, Item{Value: value})
	}
}

func (b *branch) commit() { b.undo, b.saved = UndoLog[Item]{}, maps.Clone(b.entries) }

type generator struct{ *rand.Rand }

func pick[T any](g generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g generator) scalar() any {
	if g.IntN(2) == 0 {
		return float64(g.IntN(41)-20) / 4
	}
	return pick[any](g, nil, true, false, "", "1", "a", "A", "ab", "Ab c", "b\x00", `"\`, "zz top", 1e300, -1e-300)
}

// operand returns a scalar other than null.
func (g generator) operand() any {
	for {
		if v := g.scalar(); v != nil {
			return v
		}
	}
}

func (g generator) value() any {
	if g.IntN(20) == 0 {
		return pick[any](g, 7.0, "Ab", []any{1.0, "ab"}, strings.Repeat("x", 100<<10))
	}
	object := map[string]any{"id": float64(g.IntN(300))}
	for _, name := range []string{"x", "y"} {
		switch g.IntN(8) {
		case 0:
		case 1:
			object[name] = pick[any](g,
				[]any{g.scalar()}, []any{g.scalar(), []any{g.scalar()}, g.scalar()}, map[string]any{"z": g.scalar()})
		default:
			object[name] = g.scalar()
		}
	}
	return object
}

func (g generator) field() string {
	return pick(g, "x", "x", "y", "y", "id", "x.z", "x.0", "missing", ".")
}

func (g generator) condition() []any {
	operator := pick(g, "=", "!=", "!=", "<", "<=", ">", ">=", "in", "contains", "is", "is not")
	value := g.operand()
	switch operator {
	case "is", "is not":
		value = nil
	case "in":
		list := make([]any, pick(g, 0, 2, 100))
		for i := range list {
			list[i] = g.operand()
		}
		value = list
	}
	return []any{g.field(), operator, value}
}

func get(value any, field string) any {
	if field == "." {
		return value
	}
	for name := range strings.SplitSeq(field, ".") {
		object, _ := value.(map[string]any)
		value = object[name]
	}
	return value
}

// compare orders values by type and then by value. It applies transform to strings before comparing them.
func compare(a, b any, transform func(string) string) (byType, byValue int) {
	split := func(v any) (rank int, number float64, text string) {
		switch v := v.(type) {
		case nil:
			return 0, 0, ""
		case bool:
			return 1, 0, fmt.Sprint(v)
		case float64:
			return 2, v, ""
		case string:
			return 3, 0, transform(v)
		}
		return 4, 0, ""
	}
	rankA, numberA, textA := split(a)
	rankB, numberB, textB := split(b)
	return rankA - rankB, cmp.Or(cmp.Compare(numberA, numberB), strings.Compare(textA, textB))
}

func holds(condition []any, value any) bool {
	v, operand := get(value, condition[0].(string)), condition[2]
	equal := func(other any) bool { return reflect.DeepEqual(v, other) }
	byType, order := compare(v, operand, func(s string) string { return s })
	switch condition[1] {
	case "=", "is":
		return equal(operand)
	case "!=", "is not":
		return !equal(operand)
	case "in":
		return slices.ContainsFunc(operand.([]any), equal)
	case "contains":
		list, _ := v.([]any)
		return slices.ContainsFunc(list, func(item any) bool { return reflect.DeepEqual(item, operand) })
	case "<":
		return byType == 0 && order < 0
	case "<=":
		return byType == 0 && order <= 0
	case ">":
		return byType == 0 && order > 0
	}
	return byType == 0 && order >= 0
}

func contains(value any, word string) bool {
	in := func(v any) bool { return contains(v, word) }
	switch v := value.(type) {
	case string:
		return strings.Contains(strings.ToLower(v), word)
	case float64:
		return strings.Contains(string(encode(v)), word)
	case []any:
		return slices.ContainsFunc(v, in)
	case map[string]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(v)), in)
	}
	return false
}

func encode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return text
}

// TestQueriesMatchLoop compares the results of random queries with those of a plain loop. Between queries, the states are written to,
// rolled back, copied and adopted, and their keys expire.
func TestQueriesMatchLoop(t *testing.T) {
	g := generator{testenv.Rand(t)}
	branches := []*branch{{entries: map[string]entry{}, saved: map[string]entry{}, now: time.Unix(1e9, 0)}}
	matched := 0
	for range testenv.Size(400, 40_000) {
		b := pick(g, branches...)
		switch g.IntN(12) {
		case 0:
			b.undo.Undo(&b.state)
			b.entries = maps.Clone(b.saved)
		case 1, 2:
			b.commit()
		case 3:
			c := &branch{state: b.state.Copy(), entries: maps.Clone(b.entries), now: b.now}
			c.commit()
			branches = append(branches[max(0, len(branches)-3):], c)
		case 4:
			other := pick(g, branches...)
			b.state.Adopt(new(other.state.Copy()), nil)
			b.entries = maps.Clone(other.entries)
			b.commit()
		case 5, 6:
			b.now = b.now.Add(time.Duration(g.IntN(5)-1) * time.Second) // the clock can also be set back
		case 7, 8:
			b.commit()
			for from := keyspace.End; from != ""; {
				from = b.state.Pack(from, 0)
			}
			b.state.Age()
		}
		for range pick(g, 0, 0, 1, 3, 300) {
			b.randomWrite(g)
		}
		matched += b.checkRandomQuery(t, g)
	}
	if matched < 10_000 {
		t.Errorf("the queries matched only %d rows, so the test proves little", matched)
	}
}

func (b *branch) randomWrite(g generator) {
	key := fmt.Sprintf("%c:%d", 'a'+g.IntN(3), g.IntN(600))
	b.write(keyspace.Expiry+key, nil)
	if g.IntN(5) == 0 {
		b.write(key, nil)
		delete(b.entries, key)
		return
	}
	e := entry{value: g.value()}
	b.write(key, encode(e.value))
	if g.IntN(pick(g, 5, 200)) == 0 {
		e.expires = b.now.Add(time.Duration(g.IntN(9)) * time.Second)
		b.write(keyspace.Expiry+key, ExpiryValue(e.expires))
	}
	b.entries[key] = e
}

func (b *branch) checkRandomQuery(t *testing.T, g generator) (matched int) {
	prefix, search := pick(g, "", "", "a:", "b:1", "c:", "c:59", "d", "\x00"), pick(g, "", "", "", "A", "top ZZ", "5 1")
	within := pick(g, "x", "y", ".")
	where := make([][]any, g.IntN(3))
	for i := range where {
		where[i] = g.condition()
	}
	var keys []string
	for key, e := range b.entries {
		ok := strings.HasPrefix(key, prefix) && (e.expires.IsZero() || e.expires.After(b.now))
		for _, c := range where {
			ok = ok && holds(c, e.value)
		}
		for word := range strings.FieldsSeq(strings.ToLower(search)) {
			ok = ok && contains(get(e.value, within), word)
		}
		if ok {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	filter, err := query.NewFilter(string(encode(where)), search, []string{within})
	if err != nil {
		t.Fatal(err)
	}
	rows := b.state.Rows(prefix, b.now)
	if err := cmp.Or(b.checkTotals(g, rows, filter, keys), b.checkPages(g, rows, filter, keys)); err != nil {
		t.Fatalf("prefix %q, where %s, search %q within %q: %v", prefix, encode(where), search, within, err)
	}
	return len(keys)
}

func unlimited(int) error { return nil }

func (b *branch) checkTotals(g generator, rows query.Rows, filter query.Filter, keys []string) error {
	by, sum := pick(g, "x", "y", "id", "x.z", "missing"), pick(g, "", "x", "id")
	var want query.Total
	wantGroups := map[string]query.Total{}
	for _, key := range keys {
		n, _ := get(b.entries[key].value, cmp.Or(sum, "missing")).(float64)
		name := string(encode(get(b.entries[key].value, by)))
		want = query.Total{Count: want.Count + 1, Sum: want.Sum + n}
		wantGroups[name] = query.Total{Count: wantGroups[name].Count + 1, Sum: wantGroups[name].Sum + n}
	}
	if got, err := rows.Count(filter, sum, unlimited); err != nil || got != want {
		return fmt.Errorf("the total of %q is %v (%w), want %v", sum, got, err, want)
	}
	groups, err := rows.Group(filter, by, sum, unlimited)
	got := map[string]query.Total{}
	for _, group := range groups {
		got[string(group.Value)] = group.Total
	}
	if err != nil || !maps.Equal(got, wantGroups) {
		return fmt.Errorf("the totals of %q by %q are %v (%w), want %v", sum, by, got, err, wantGroups)
	}
	return nil
}

func (b *branch) checkPages(g generator, rows query.Rows, filter query.Filter, keys []string) error {
	p := query.Page{Sort: pick(g, "", g.field()), Reverse: g.IntN(2) == 0, Offset: pick(g, 0, 0, 1, 300), Limit: 1 + g.IntN(200)}
	want := slices.Clone(keys)
	slices.SortStableFunc(want, func(x, y string) int {
		field := cmp.Or(p.Sort, "missing")
		fold := func(s string) string { return strings.ToLower(s[:min(len(s), query.SortBytes)]) }
		return cmp.Or(compare(get(b.entries[x].value, field), get(b.entries[y].value, field), fold))
	})
	if p.Reverse {
		slices.Reverse(want)
	}
	want = want[min(p.Offset, len(want)):]
	for {
		page, next, err := rows.Find(filter, p, unlimited)
		if err != nil || len(page) != min(p.Limit, len(want)) || (next != "") != (len(want) > p.Limit) {
			return fmt.Errorf("%+v returned %d of %d rows and the cursor %q (%w)", p, len(page), len(want), next, err)
		}
		for i, row := range page {
			if row.Key != want[i] || !slices.Equal(row.Value, encode(b.entries[want[i]].value)) {
				return fmt.Errorf("%+v: row %d is %s = %.100s, want the key %s", p, i, row.Key, row.Value, want[i])
			}
		}
		if next == "" {
			return nil
		}
		want, p.After, p.Offset = want[len(page):], next, 0
	}
}
