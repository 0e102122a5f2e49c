package history_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
)

const day = 24 * time.Hour

// object is a test object that commits transactions to a state as the kernel does, but on a simulated clock. It keeps no tombstones.
type object struct {
	t      testing.TB
	state  memtable.State
	log    memtable.UndoLog[memtable.Item]
	limits history.Limits
	next   history.Commit
	now    time.Time
	size   int // of the last commit, in bytes
}

func newObject(t testing.TB) *object {
	return &object{
		t: t, limits: history.DefaultLimits(), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
		next: history.Commit{Version: 1, RequestID: "r1", Policy: &history.Policy{}},
	}
}

// stage sets a key, or deletes the key if value is empty.
func (o *object) stage(key, value string) {
	o.log.Touch(&o.state, key)
	if value == "" {
		o.state.Remove(key)
	} else {
		o.state.Put(key, memtable.Item{Value: []byte(value)})
	}
}

// set advances the clock and then commits the given key-value pairs. A value that ends in "~" gets a ttl.
func (o *object) set(after time.Duration, pairs ...string) hlc.Time {
	for pair := range slices.Chunk(pairs, 2) {
		key := pair[0]
		value, expires := strings.CutSuffix(pair[1], "~")
		if expires {
			o.stage(keyspace.Expiry+key, string(memtable.ExpiryValue(o.now.Add(1000*day))))
		} else if !o.state.Expires(key).IsZero() {
			o.stage(keyspace.Expiry+key, "")
		}
		o.stage(key, value)
	}
	return o.commit(after)
}

// commit advances the clock and commits the staged changes. It then trims the history if that is due.
func (o *object) commit(after time.Duration) hlc.Time {
	o.now = o.now.Add(after)
	at := o.save()
	size := o.size
	if due := history.NextTrim(&o.state, o.limits); due != 0 && due <= uint64(o.now.UnixMicro()) {
		o.finish(o.planTrim())
	}
	o.size = size
	return at
}

func (o *object) planTrim() *history.Trim {
	return history.PlanTrim(new(o.state.Copy()), o.limits, o.now)
}

// finish commits the remaining steps of a trim.
func (o *object) finish(trim *history.Trim) {
	for more := true; more; {
		more = trim.Step(&o.state, &o.log)
		o.save()
	}
}

// save commits the staged changes.
func (o *object) save() hlc.Time {
	o.next.Time = max(hlc.At(o.now), o.state.Highest()+1)
	history.Record(&o.state, &o.log, o.limits, o.next)
	o.size = 0
	for _, was := range o.log.Changes {
		i, exists := o.state.Get(was.Name)
		if i.Stamp.Time > 0 || !exists && !was.Existed {
			continue
		}
		if len(was.Name) > storage.MaxKey || exists && len(i.Value) < 1000 && !storage.ValidJSON(i.Value) {
			o.t.Fatalf("storage would refuse %q = %s", was.Name, i.Value)
		}
		o.size += memtable.KeyBytes(len(was.Name), len(i.Value))
		i.Stamp = hlc.Stamp{Time: o.next.Time, Station: "s1"}
		o.state.Apply(was.Name, i, !exists)
	}
	o.state.Forget(o.state.Highest())
	o.log = memtable.UndoLog[memtable.Item]{}
	return o.next.Time
}

func (o *object) erase(key string) {
	o.stage(key, "")
	if err := history.Erase(&o.state, &o.log, key); err != nil {
		o.t.Fatal(err)
	}
}

// want checks a key's changes, oldest first, written as "before>after". A merged change ends in "+".
func (o *object) want(key, want string) {
	o.t.Helper()
	text := func(value []byte, ttl bool) string {
		if ttl {
			return string(value) + "~"
		}
		return string(value)
	}
	var got []string
	for _, c := range slices.Backward(history.Of(&o.state, key)) {
		change := text(c.Before, c.BeforeTTL) + ">" + text(c.After, c.AfterTTL)
		if c.Merged() {
			change += "+"
		}
		got = append(got, change)
	}
	if strings.Join(got, " ") != want {
		o.t.Errorf("history of %q = %q, want %q", key, strings.Join(got, " "), want)
	}
}

// contains reports whether any key or value of the state contains a string.
func (o *object) contains(text string) bool {
	for key, i := range o.state.All {
		if strings.Contains(key, text) || strings.Contains(string(i.Value), text) {
			return true
		}
	}
	return false
}

func TestChanges(t *testing.T) {
	o := newObject(t)
	key := "a \"\\,ü\n\x00" + strings.Repeat("k", 500)
	o.set(time.Second, key, `{"a":[1,"x,]"]}`)
	o.set(time.Second, key, `{"a":[1,"x,]"]}`)
	o.next = history.Commit{RequestID: `r"2`, Operator: "ada, ops"}
	at := o.set(time.Second, key, "null", "other", "1", keyspace.EmailCounts, "{}")
	o.set(time.Second, key, "")
	o.want(key, `>{"a":[1,"x,]"]} {"a":[1,"x,]"]}>null null>`)
	c := history.Of(&o.state, key)
	if c[1].Key != key || c[1].Time != at || c[1].RequestID != `r"2` || c[1].Operator != "ada, ops" || c[1].Keys != 2 || c[2].Version != 1 {
		t.Errorf("changes = %+v", c)
	}
	if all := maps.Collect(history.All(&o.state)); len(all) != 2 || len(all[key]) != 3 {
		t.Errorf("All = %v, want two keys", all)
	}
	if h := history.HorizonOf(&o.state); h.Since != 0 || h.Off {
		t.Errorf("horizon of a new object = %+v", h)
	}
	want := int64(memtable.KeyBytes(5, 1) + memtable.KeyBytes(len(keyspace.EmailCounts), 2))
	if o.state.Len() != 2 || o.state.Bytes() != want {
		t.Errorf("the state counts %d keys and %d bytes, want 2 and %d", o.state.Len(), o.state.Bytes(), want)
	}
}

func TestKeysWithTTL(t *testing.T) {
	o := newObject(t)
	for _, value := range []string{`"secret1"~`, `"secret2"~`, "1", "1~", `"secret3"~`, "", "2", "2~"} {
		o.set(time.Second, "k", value)
	}
	o.want("k", "~>1 1> >2 2>~")
	if o.contains("secret") {
		t.Error("the history has a value that had a ttl")
	}
}

// TestExpiredKeyIsNew checks that writing an expired key produces the same history whether or not the sweep has already deleted the key.
func TestExpiredKeyIsNew(t *testing.T) {
	o := newObject(t)
	o.set(time.Second, "k", "1~", "erased", "1~")
	o.erase("erased")
	o.set(1001*day, "k", "2", "erased", "2")
	o.want("k", ">2")
	o.want("erased", ">2")
}

func TestHotKey(t *testing.T) {
	o := newObject(t)
	for i := range 13 {
		o.set(time.Second, "k", fmt.Sprint(i))
	}
	o.set(time.Second, "k", "9") // the value that the last row began with
	o.next.Version = 2
	o.set(time.Second, "k", "9")
	o.set(time.Second, "k", "20")
	o.want("k", ">0 0>1 1>2 2>3 3>4 4>5 5>6 6>7 7>8 8>9+ 9>20")
	for i := range 13 {
		o.set(time.Second, keyspace.Migration+"m", fmt.Sprint(i))
	}
	o.next.Version = 0
	for i := range 20 {
		o.set(time.Second, "edited", fmt.Sprint(i))
	}
	markers, edits := history.Of(&o.state, keyspace.Migration+"m"), history.Of(&o.state, "edited")
	if len(markers) != 13 || len(edits) != 20 {
		t.Errorf("got %d changes to a marker and %d by an operator, want 13 and 20", len(markers), len(edits))
	}
}

func TestBusyKeyKeepsOneRowAMinute(t *testing.T) {
	o := newObject(t)
	for i := range 3600 {
		o.set(time.Second, "k", fmt.Sprint(i))
	}
	if n := len(history.Of(&o.state, "k")); n != 10+59 {
		t.Errorf("got %d rows in an hour, want 10 for the first minute and 1 for each other", n)
	}
}

func TestOnlyOverwritesOfBusyKeysAreMerged(t *testing.T) {
	o := newObject(t)
	for i := range 11 {
		o.set(time.Second, "k", fmt.Sprint(i))
	}
	o.set(time.Second, "k", "11", "other", "1")
	o.set(time.Second, "k", "")
	o.set(time.Second, "k", "12")
	o.want("k", ">0 0>1 1>2 2>3 3>4 4>5 5>6 6>7 7>8 8>10+ 10>11 11> >12")
}

func TestLargest(t *testing.T) {
	o := newObject(t)
	for i := range 100 {
		o.set(time.Second, fmt.Sprint("order:", i), "1", "page", fmt.Sprintf(`"%500d"`, i), fmt.Sprint("rare", i), "1")
	}
	if got := o.planTrim().Largest; !slices.Equal(got, []string{"page", "order:"}) {
		t.Errorf("got %q", got)
	}
}

// TestImportNoteExpires checks that the time before an import stays outside the history when the note is trimmed.
func TestImportNoteExpires(t *testing.T) {
	o := newObject(t)
	o.set(time.Second, "k", "1")
	note := history.ImportNote(0, hlc.Stamp{Time: hlc.At(o.now.Add(day))})
	o.state.Apply(note.Key, memtable.Item{Value: note.Value, Stamp: note.Stamp}, false)
	o.set(32*day, "k", "2")
	if since := history.HorizonOf(&o.state).Since; since != note.Stamp.Time {
		t.Errorf("the horizon is %v, want the time of the import", since.Wall())
	}
}

func TestSizeLimit(t *testing.T) {
	o := newObject(t)
	o.limits.Size = 20 << 10
	var times []hlc.Time
	for i := range 500 {
		times = append(times, o.set(time.Second, fmt.Sprint("k", i), "1"))
		if _, size := o.state.HistorySize(); size > int64(o.limits.Size) {
			t.Fatalf("the history has %d bytes after %d keys", size, i)
		}
	}
	since := history.HorizonOf(&o.state).Since
	for i, at := range times {
		if kept := history.Of(&o.state, fmt.Sprint("k", i)) != nil; kept != (at > since) {
			t.Errorf("change %d kept = %t, which contradicts the horizon", i, kept)
		}
	}
	if since < times[300] || since > times[450] || !history.Evicted(&o.state).Equal(since.Wall()) {
		t.Errorf("horizon %v, last eviction %v, last change %v", since.Wall(), history.Evicted(&o.state), o.now)
	}
}

// TestLargeCommit checks that the history restarts after a commit whose before-images would not fit in one message to storage.
func TestLargeCommit(t *testing.T) {
	o := newObject(t)
	o.limits.Size = 1 << 30
	large := json.RawMessage(`"` + strings.Repeat("x", 1<<20) + `"`)
	each := func(value []byte) {
		for i := range 100 {
			key := fmt.Sprint("k", i)
			o.stage(key, "")
			if value != nil {
				o.state.Put(key, memtable.Item{Value: value})
			}
		}
	}
	o.set(time.Second, "k0", "1")
	each(large)
	o.commit(time.Second)
	each(nil)
	at := o.commit(time.Second)
	if since := history.HorizonOf(&o.state).Since; o.size > 1<<20 || since != at {
		t.Errorf("the commit has %d bytes, and the horizon is %v, want %v", o.size, since, at)
	}
	o.set(time.Second, "k0", "2")
	o.want("k0", ">2")
}

func TestExpiry(t *testing.T) {
	o := newObject(t)
	o.set(0, "k", `"secret"`)
	second := o.set(10*time.Minute, "k", "2")
	o.set(5*day, "k", "3")
	due := time.UnixMicro(int64(history.NextTrim(&o.state, o.limits)))
	if want := time.Date(2026, 1, 31, 1, 0, 0, 0, time.UTC); !due.Equal(want) {
		t.Fatalf("the trim is due at %v, want %v", due, want)
	}
	o.commit(due.Sub(o.now))
	since := history.HorizonOf(&o.state).Since
	if since != second || o.contains("secret") || !history.Evicted(&o.state).IsZero() {
		t.Errorf("the trim moved the horizon to %v", since.Wall())
	}
	o.want("k", "2>3")
}

func TestPolicy(t *testing.T) {
	o := newObject(t)
	o.set(time.Second, "token:a", `"secret1"`, "k", "1")
	o.set(time.Second, "token:a", `"secret2"`)
	o.next.Policy = &history.Policy{Except: []string{"token:"}}
	o.set(time.Second, "token:a", `"secret3"`, "k", "2")
	o.next.Policy = nil
	last := o.set(time.Second, "token:a", "4")
	if _, recorded := history.HorizonOf(&o.state).For("token:a"); recorded || o.contains("secret") {
		t.Error("an excluded key has a history")
	}

	o.next.Policy = &history.Policy{}
	o.set(time.Second, "token:a", "5")
	o.want("token:a", "4>5")
	o.want("k", ">1 1>2")
	h := history.HorizonOf(&o.state)
	if since, recorded := h.For("token:a"); since != last || !recorded || h.Since != 0 {
		t.Errorf("the key's horizon is %v (recorded: %t) and the object's %v, want %v and 0", since, recorded, h.Since, last)
	}

	o.limits = history.Limits{}
	o.set(time.Second, "k", "3")
	last = o.state.Highest() // the trim's commit
	if h := history.HorizonOf(&o.state); !h.Off || h.Since != last || history.NextTrim(&o.state, o.limits) != 0 {
		t.Errorf("with the history off, the horizon is %+v", h)
	}
	o.limits = history.DefaultLimits()
	o.set(time.Second, "k", "4")
	o.want("k", "3>4")
	if h := history.HorizonOf(&o.state); h.Off || h.Since != last {
		t.Errorf("with the history on again, the horizon is %+v, want %v", h, last)
	}
}

// TestExistingObject checks that an object created before the station supported history has a complete history from its last change onward.
func TestExistingObject(t *testing.T) {
	o := newObject(t)
	o.limits.Size = 0
	last := o.set(time.Second, "k", "1")
	if keys, _ := o.state.HistorySize(); keys != 0 || history.HorizonOf(&o.state).Since != last {
		t.Errorf("an object without a history has %d history keys and the horizon %+v", keys, history.HorizonOf(&o.state))
	}
	o.limits = history.DefaultLimits()
	o.set(day, "k", "2")
	if since := history.HorizonOf(&o.state).Since; since != last {
		t.Errorf("horizon = %v, want %v", since, last)
	}
}

func TestErase(t *testing.T) {
	o := newObject(t)
	o.set(time.Second, "ada", `"secret1"`, "bob", `"secret2"`, "eve", `"secret3"`, "kept", "1")
	o.set(time.Second, "ada", `"secret4"`, "bob", "", "kept", "2")
	for _, key := range []string{"ada", "bob", "eve", "eve"} {
		o.erase(key)
	}
	o.set(time.Second, "eve", "5")
	if o.contains("secret") || o.contains("ada") {
		t.Error("an erased key or value remains")
	}
	o.want("eve", "") // a restore must not take the key for a new one
	o.want("kept", ">1 1>2")
}

// TestDamagedRows checks that rows damaged by a manual edit or a crafted archive are ignored and expire like other rows.
func TestDamagedRows(t *testing.T) {
	o := newObject(t)
	at := o.set(time.Second, "k", "1")
	for i, value := range []string{`1`, `[]`, `["\\"]`, `[1,1,"0","0",false,"","",5]`} {
		o.stage(keyspace.HistoryKey(fmt.Sprint(keyspace.History, " ", i), at), value)
	}
	o.stage(keyspace.HistoryKey(keyspace.History+" ", at), `[1,1,"0","0",false,"","","short name"]`)
	o.stage(keyspace.HistoryKey(keyspace.History+"unknown", at), `true`)
	o.commit(time.Second)
	if all := maps.Collect(history.All(&o.state)); len(all) != 2 {
		t.Errorf("All = %v, want the two well-formed rows", all)
	}
	o.set(31*day, "other", "1")
	if keys, _ := o.state.HistorySize(); keys != 2 {
		t.Errorf("the history has %d keys, want its start and one row", keys)
	}
}

func BenchmarkHotKey(b *testing.B) {
	o := newObject(b)
	for i := range 200 {
		o.set(6*time.Second, "count", fmt.Sprint(i))
	}
	for i := 0; b.Loop(); i++ {
		o.set(0, "count", []string{"1", "2"}[i%2])
	}
}
