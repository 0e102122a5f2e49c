//go:build slow || external || browser || soak

package undo_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
)

// This file models the rules for an object's data. Nothing in it sends a request.

var modelKeys = strings.Fields("a:1 a:2 a:3 a:4 a:5 b:1 b:2 b:3 b:4 b:5")

var modelFields = strings.Fields("x y z m")

// values is a map that holds either an object's state or the fields of a single value. Each element is a number or a map of fields, and is
// never modified in place.
type values = map[string]any

// data is everything that an export of an object contains.
type data struct {
	values  values
	expires map[string]time.Time // an upper bound for each key with a ttl
	batches map[string]int       // the committed batches of each migration
	history []change             // oldest first
	erased  map[string]int       // the commit that last erased each key
	lost    []change             // removed from the history by erasures
	commits int
	marked  []int // the commits that changed a migration's marker
	moments []moment

	script   script
	version  uint64
	versions []savedVersion // oldest first
	owner    string         // the content of an instance's only file, which names its customer
}

type savedVersion struct {
	number uint64
	script script
}

// author identifies who or what made a commit.
type author struct {
	RequestID string `json:"request_id"`
	Version   uint64
	Actor     string
}

// change is a history entry. The history treats a key that has a TTL as missing.
type change struct {
	author
	Key           string
	Before, After any
	BeforeTTL     bool `json:"before_ttl"`
	commit        int
}

// moment is a point in time between two steps that can be used as a target time.
type moment struct {
	at      time.Time
	commits int
	values  values
	batches map[string]int
	script  script
}

// edit is a write to one key. A nil value deletes the key.
type edit struct {
	Key     string  `json:"key"`
	Value   any     `json:"value,omitzero"`
	TTL     float64 `json:"ttl,omitzero"`
	KeepTTL bool    `json:"keep_ttl,omitzero"`
	Erase   bool    `json:"erase,omitzero"` // the key is erased before it is written
}

// longTTL is a TTL that never expires during a test run. For any shorter TTL, the test waits until the key has expired before reading it,
// so the model can treat the write as a deletion.
const longTTL = 24 * time.Hour

func newData() data {
	return data{values: values{}, expires: map[string]time.Time{}, batches: map[string]int{}, erased: map[string]int{}}
}

func (d data) clone() data {
	d.values, d.expires, d.batches, d.erased = maps.Clone(d.values), maps.Clone(d.expires), maps.Clone(d.batches), maps.Clone(d.erased)
	d.history, d.lost, d.moments = slices.Clone(d.history), slices.Clone(d.lost), slices.Clone(d.moments)
	d.versions = slices.Clone(d.versions)
	return d
}

// renumber replaces the version numbers, as a restore does.
func (d *data) renumber(to func(uint64) uint64) {
	for _, changes := range [][]change{d.history, d.lost} {
		for i := range changes {
			if c := &changes[i]; c.Version != 0 {
				c.Version = to(c.Version)
			}
		}
	}
	for i := range d.versions {
		d.versions[i].number = to(d.versions[i].number)
	}
}

// byVersion returns a function that selects the changes for an undo of a version.
func (d *data) byVersion(version uint64) func(change) bool {
	return func(c change) bool { return c.Version == version && !slices.Contains(d.marked, c.commit) }
}

// outcome returns the value that an undo assigns to a key, and reports whether the key has a conflict instead.
type outcome func(key string) (value any, conflict bool)

// undone returns the outcome of undoing the selected changes.
func (d *data) undone(field string, selects func(change) bool) outcome {
	return func(key string) (any, bool) {
		value, conflict := d.undoneValue(key, field, selects)
		return value, conflict || d.revertsMigration(key, value, selects)
	}
}

// plan returns an undo's edits and conflicts among the keys with a prefix. A key that has a TTL must not change.
func (d *data) plan(prefix string, predict outcome) (edits []edit, conflicts []string) {
	for _, key := range modelKeys {
		value, conflict := predict(key)
		switch {
		case !strings.HasPrefix(key, prefix):
		case conflict, d.hasTTL(key) && value != nil:
			conflicts = append(conflicts, key)
		case !reflect.DeepEqual(value, d.permanent(key)):
			edits = append(edits, edit{Key: key, Value: value})
		}
	}
	return edits, conflicts
}

func (d *data) hasTTL(key string) bool { return !d.expires[key].IsZero() }

// permanent returns a key's value, or nil if the key has a TTL.
func (d *data) permanent(key string) any {
	if d.hasTTL(key) {
		return nil
	}
	return d.values[key]
}

// commit applies edits to different keys.
func (d *data) commit(by author, edits ...edit) {
	d.commits++
	for _, e := range edits {
		c := change{author: by, Key: e.Key, Before: d.permanent(e.Key), BeforeTTL: d.hasTTL(e.Key), commit: d.commits}
		replacesErased := e.Erase && d.values[e.Key] != nil
		if e.Erase {
			d.lost = append(d.lost, d.changes(e.Key)...)
			d.history = slices.DeleteFunc(d.history, func(c change) bool { return c.Key == e.Key })
			d.erased[e.Key] = d.commits
		}
		d.values[e.Key] = e.Value
		switch {
		case e.Value == nil, e.TTL > 0 && e.TTL < longTTL.Seconds():
			delete(d.values, e.Key)
			delete(d.expires, e.Key)
		case e.TTL > 0:
			d.expires[e.Key] = time.Now().Add(longTTL)
		case !e.KeepTTL, e.Erase:
			delete(d.expires, e.Key)
		}
		c.After = d.permanent(e.Key)
		if !replacesErased && !reflect.DeepEqual(c.Before, c.After) {
			d.history = append(d.history, c)
		}
	}
}

// changes returns a key's history, oldest first.
func (d *data) changes(key string) (list []change) {
	for _, c := range d.history {
		if c.Key == key {
			list = append(list, c)
		}
	}
	return list
}

// isHot reports whether the next step could leave a key with more than ten consecutive changes made by the live version. The station would
// then thin the key's history, which the model does not simulate. Thinning is covered by the unit tests in package revert.
func (d *data) isHot() bool {
	const margin = 10 - maxMigrations - 1
	return slices.ContainsFunc(modelKeys, func(key string) bool {
		all := d.changes(key)
		return len(all) >= margin && !slices.ContainsFunc(all[len(all)-margin:], func(c change) bool { return c.Version != d.version })
	})
}

// script identifies a version of the object's script.
type script struct {
	release    int
	migrations int    // lists the migrations m1, m2 and so on
	broken     bool   // the last migration fails in its second batch
	name       string // a key of instanceScripts, or empty for an ordinary object
}

const maxMigrations = 4

// batchPrefixes holds the key prefix that each batch of a migration converts.
var batchPrefixes = []string{"a:", "b:"}

// scriptText is the code that all scripts share. Each migration appends its name to field m, so a value shows how many times it was
// converted.
const scriptText = `
function convert(name, prefix, broken)
  assert(not (prefix and broken), "this migration is broken")
  for _, key in ipairs(state.keys(prefix or "a:")) do
    state.update(key, function(value)
      if type(value) == "table" then value.m = (value.m or "") .. name end
      return value
    end)
  end
  if not prefix then return "b:" end
end

function GET() return events.subscribe("calls", state.all()) end

function POST(request)
  for _, e in ipairs(request.edits or {}) do
    if e.erase then state.erase(e.key) end
    if e.keep_ttl and e.value then
      state.update(e.key, function() return e.value end)
    else
      state.set(e.key, e.value, e.ttl and { ttl = e.ttl })
    end
  end
  events.publish("calls", request.event)
  assert(request.fail_in ~= release, "this call fails")
  local count, sum = state.count{ where = { "x", ">=", 1 }, sum = "x" }
  return { count = count, sum = sum }
end
`

func (s script) names() (names []string) {
	for i := range s.migrations {
		names = append(names, fmt.Sprint("m", i+1))
	}
	return names
}

func (s script) text() string {
	lines := []string{fmt.Sprintf("local release = %d", s.release), "object.migrations = {}"}
	for i, name := range s.names() {
		lines = append(lines,
			fmt.Sprintf("object.migrations[%d] = '%s'", i+1, name),
			fmt.Sprintf("function %s(cursor) return convert('%[1]s', cursor, %t) end", name, s.broken && i+1 == s.migrations))
	}
	return strings.Join(lines, "\n") + scriptText + instanceScripts[s.name]
}

// migrate runs the live script's pending migrations and reports whether all of them have finished.
func (d *data) migrate() bool {
	for i, name := range d.script.names() {
		for ; d.batches[name] < len(batchPrefixes); d.batches[name]++ {
			if d.batches[name] > 0 && d.script.broken && i+1 == d.script.migrations {
				return false
			}
			var edits []edit
			for _, key := range modelKeys {
				if fields, ok := d.values[key].(values); ok && strings.HasPrefix(key, batchPrefixes[d.batches[name]]) {
					earlier, _ := fields["m"].(string)
					edits = append(edits, edit{Key: key, Value: withField(fields, "m", earlier+name), KeepTTL: true})
				}
			}
			d.commit(author{RequestID: "migration." + name, Version: d.version}, edits...)
			d.markCommit()
		}
	}
	return true
}

// markCommit records that the latest commit changed a migration's marker.
func (d *data) markCommit() { d.marked = append(slices.Clip(d.marked), d.commits) }

// revertsMigration reports whether reverting a key's selected changes, which results in the given value, reverts a migration's write.
func (d *data) revertsMigration(key string, value any, selects func(change) bool) bool {
	all := d.changes(key)
	first := slices.IndexFunc(all, selects)
	return first >= 0 && slices.ContainsFunc(all[first:], func(c change) bool {
		return slices.Contains(d.marked, c.commit) && overlap(change{Before: d.permanent(key), After: value}, c, "")
	})
}

// canRun reports whether a script's migrations succeed on the data.
func (d *data) canRun(s script) bool {
	trial := d.clone()
	trial.script = s
	return trial.migrate()
}

// valueAtTime returns the value that an undo to a time assigns to a key. conflict is true if the undo reports a conflict instead.
func (d *data) valueAtTime(key, field string, to moment) (value any, conflict bool) {
	current, all := d.permanent(key), d.changes(key)
	first := slices.IndexFunc(all, func(c change) bool { return c.commit > to.commits })
	switch {
	case first < 0:
		return current, false
	case all[first].BeforeTTL:
		return current, !d.hasTTL(key)
	case all[first].Before != nil && d.erased[key] > to.commits:
		return current, true
	}
	return revertValue(all[first].Before, current, current, field), false
}

// undoneValue is like valueAtTime, but reverts each run of consecutive selected changes to the key. Undoing a single
// field skips the change that created the key.
func (d *data) undoneValue(key, field string, selects func(change) bool) (value any, conflict bool) {
	var runs []change
	all := d.changes(key)
	for i, c := range all {
		switch {
		case !selects(c):
			conflict = conflict || slices.ContainsFunc(runs, func(run change) bool { return overlap(run, c, field) })
		case i > 0 && selects(all[i-1]):
			runs[len(runs)-1].After = c.After
		case field != "" && c.Before == nil:
			c.Before = c.After
			fallthrough
		default:
			runs = append(runs, c)
		}
	}
	value = d.permanent(key)
	for _, run := range slices.Backward(runs) {
		if run.BeforeTTL {
			return d.permanent(key), !d.hasTTL(key)
		}
		value = revertValue(run.Before, run.After, value, field)
	}
	return value, conflict
}

// overlap reports whether a later change wrote a value or field that undoing the first change would revert.
func overlap(first, later change, only string) bool {
	writes := func(c change, name string, wholeCounts bool) bool {
		b, isObject := c.Before.(values)
		a, staysObject := c.After.(values)
		if isObject && staysObject {
			return b[name] != a[name]
		}
		return wholeCounts && !reflect.DeepEqual(c.Before, c.After)
	}
	return slices.ContainsFunc(modelFields, func(name string) bool {
		return (only == "" || only == name) && writes(first, name, only == "") && writes(later, name, true)
	})
}

// splits reports whether an erasure has removed some, but not all, of a selected commit from the history. A migration's marker remains.
func (d *data) splits(selects func(change) bool) bool {
	return slices.ContainsFunc(d.lost, func(lost change) bool {
		remains := slices.ContainsFunc(d.history, func(c change) bool { return c.commit == lost.commit })
		return selects(lost) && (remains || strings.HasPrefix(lost.RequestID, "migration."))
	})
}

// revertValue reverts one change, in which a value went from before to after, and returns what the current value becomes.
func revertValue(before, after, current any, only string) any {
	b, isObject := before.(values)
	a, staysObject := after.(values)
	c, stillObject := current.(values)
	switch {
	case reflect.DeepEqual(before, after), only != "" && (!isObject || !staysObject || b[only] == a[only]):
		return current
	case !isObject || !staysObject || !stillObject:
		return before
	}
	for _, name := range modelFields {
		if b[name] != a[name] && (only == "" || only == name) {
			c = withField(c, name, b[name])
		}
	}
	return c
}

// withField returns a copy of an object with one field set, or removed if the value is nil.
func withField(object any, name string, value any) values {
	result := values{}
	fields, _ := object.(values)
	maps.Copy(result, fields)
	result[name] = value
	if value == nil {
		delete(result, name)
	}
	return result
}
