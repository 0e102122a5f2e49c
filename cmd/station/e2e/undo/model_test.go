package undo_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

const modelScript = `function POST(request)
  for _, change in ipairs(request.changes) do
    if change.value == nil then state.delete(change.key) else state.set(change.key, change.value) end
  end
end -- version %d`

// values is an object's state. A value is a number, or a map of numbers.
type values = map[string]any

// commit is a state of the model, and how it came about.
type commit struct {
	state   values
	request string
	version int       // 0 for an undo or a restore
	at      time.Time // a time after this commit and before the next
}

// model keeps every state that an object has had, and derives the expected outcome of an undo or a restore from them.
type model struct {
	*target
	rand    *rand.Rand
	commits []commit
	version int
	writes  int // by the live version

	changed, conflicts int // totals, to show that the test is not trivial
}

func newModel(t *testing.T, r *rand.Rand, url, object string) *model {
	m := &model{target: newTarget(t, url, object), rand: r}
	m.release()
	m.record(values{}, "", 0)
	return m
}

func (m *model) release() {
	m.version, m.writes = m.version+1, 0
	m.save(fmt.Sprintf(modelScript, m.version))
}

func (m *model) current() values { return m.commits[len(m.commits)-1].state }

func (m *model) record(state values, request string, version int) {
	m.commits = append(m.commits, commit{state, request, version, time.Now()})
	time.Sleep(time.Millisecond) // the resolution of a restore
}

// modelSteps keeps each key below the 100 changes after which the history thins it out. The unit tests of package revert cover thinning.
const modelSteps = 150

var modelKeys = strings.Fields("a:1 a:2 a:3 a:4 a:5 a:6 b:1 b:2 b:3 b:4 b:5 b:6")

// run takes random steps, and compares the object with the model after each undo and restore.
func (m *model) run(steps int) {
	for range steps {
		if m.rand.IntN(4) > 0 {
			m.write()
		} else {
			m.revertAny()
		}
	}
}

func (m *model) write() {
	if m.writes == 10 || m.rand.IntN(8) == 0 { // more than ten changes a minute would be thinned out
		m.release()
	}
	m.writes++
	next := maps.Clone(m.current())
	var changes []values
	for range 1 + m.rand.IntN(3) {
		key := modelKeys[m.rand.IntN(len(modelKeys))]
		number := float64(m.rand.IntN(3))
		switch m.rand.IntN(10) {
		case 0:
			delete(next, key)
			changes = append(changes, values{"key": key})
			continue
		case 1:
			next[key] = number
		default:
			next[key] = withField(next[key], m.pick("x", "y", "z"), number)
		}
		changes = append(changes, values{"key": key, "value": next[key]})
	}
	m.record(next, m.call(http.MethodPost, values{"changes": changes}, nil), m.version)
}

func (m *model) pick(choices ...string) string { return choices[m.rand.IntN(len(choices))] }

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

// revertAny restores a recent state, or undoes a recent request or version.
func (m *model) revertAny() {
	n := len(m.commits)
	chosen := m.commits[n-1-m.rand.IntN(min(n, 15))]
	prefix, field := m.pick("", "", "a:"), m.pick("", "", "x")
	query := "restore?at=" + chosen.at.UTC().Format(time.RFC3339Nano)
	var selects func(commit) bool
	switch m.rand.IntN(3) {
	case 0:
		query, selects = "undo?request_id="+chosen.request, func(c commit) bool { return c.request == chosen.request }
	case 1:
		query, selects = fmt.Sprint("undo?version=", chosen.version), func(c commit) bool { return c.version == chosen.version }
	}
	if strings.HasSuffix(query, "=") || strings.HasSuffix(query, "=0") {
		return
	}
	want, conflicts, matched := maps.Clone(m.current()), []string{}, selects == nil
	for _, key := range modelKeys {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		value, clean := want[key], true
		if selects == nil {
			value, _ = revertValue(chosen.state[key], value, value, field)
		} else {
			runs := m.runs(key, field, selects)
			for _, run := range slices.Backward(runs) {
				reverted, ok := revertValue(run[0], run[1], value, field)
				value, clean = reverted, clean && ok
			}
			matched = matched || len(runs) > 0
		}
		if clean {
			want = withField(want, key, value)
		} else if !reflect.DeepEqual(value, want[key]) {
			conflicts = append(conflicts, key)
		}
	}
	if !matched {
		return
	}
	if prefix != "" {
		query += "&prefix=" + prefix
	}
	if field != "" {
		query += "&field=" + field
	}
	m.compare(query, want, conflicts)
}

// compare applies an undo or a restore, checks its outcome, and sometimes checks that the printed command reverses it.
func (m *model) compare(query string, want values, conflicts []string) {
	before := m.current()
	done := m.revert("%s", query)
	listed := []string{}
	for _, k := range done.Conflicts {
		listed = append(listed, k.Key)
	}
	if got := m.state(); !reflect.DeepEqual(got, want) || !slices.Equal(listed, conflicts) {
		m.t.Fatalf("%s\nfrom %v\ngot  %v, conflicts %v\nwant %v, conflicts %v", query, before, got, listed, want, conflicts)
	}
	m.changed, m.conflicts = m.changed+done.Changed, m.conflicts+done.Conflicting
	m.record(want, done.RequestID, 0)
	if done.Changed == 0 || m.rand.IntN(3) > 0 {
		return
	}
	reversal := m.revert("undo?request_id=%s", strings.TrimPrefix(done.Reverse[0], "station undo "+m.object+" --request "))
	if got := m.state(); !reflect.DeepEqual(got, before) {
		m.t.Fatalf("reversing %s\ngot  %v\nwant %v", query, got, before)
	}
	m.record(before, reversal.RequestID, 0)
}

// runs returns a key's values before and after each run of selected changes that no other change to the key interrupts. The undo
// of a field leaves out the change that created the key.
func (m *model) runs(key, field string, selects func(commit) bool) (runs [][2]any) {
	inRun := false
	for i, c := range m.commits[1:] {
		before, after := m.commits[i].state[key], c.state[key]
		switch {
		case reflect.DeepEqual(before, after):
			continue
		case selects(c) && inRun:
			runs[len(runs)-1][1] = after
		case selects(c) && field != "" && before == nil:
			runs = append(runs, [2]any{after, after})
		case selects(c):
			runs = append(runs, [2]any{before, after})
		}
		inRun = selects(c)
	}
	return runs
}

// revertValue returns current without the change from before to after. ok is false if that overwrites a later change.
func revertValue(before, after, current any, only string) (result any, ok bool) {
	b, isObject := before.(values)
	a, staysObject := after.(values)
	c, stillObject := current.(values)
	switch {
	case reflect.DeepEqual(before, after), only != "" && (!isObject || !staysObject || b[only] == a[only]):
		return current, true
	case !isObject || !staysObject || !stillObject:
		return before, reflect.DeepEqual(current, after) || reflect.DeepEqual(current, before)
	}
	ok = true
	for _, name := range []string{"x", "y", "z"} {
		if b[name] != a[name] && (only == "" || only == name) {
			ok = ok && (c[name] == a[name] || c[name] == b[name])
			c = withField(c, name, b[name])
		}
	}
	return c, ok
}

func (m *model) finish() {
	m.t.Logf("%d commits; %d keys reverted, %d conflicts", len(m.commits), m.changed, m.conflicts)
	if m.changed == 0 {
		m.t.Error("nothing was reverted")
	}
}

// runModel checks random histories on a station that restarts halfway through each.
func runModel(t *testing.T, flags ...string) {
	r, work := testenv.Rand(t), t.TempDir()
	s := launch(t, work, flags...)
	for i := range testenv.Size(1, 20) {
		m := newModel(t, r, s.URL, fmt.Sprint("model", i))
		m.run(modelSteps / 2)
		s.Shutdown()
		s = launch(t, work, flags...)
		m.url = s.URL
		m.run(modelSteps / 2)
		m.finish()
	}
	s.Shutdown()
}

func TestModel(t *testing.T) {
	t.Parallel()
	runModel(t)
}
