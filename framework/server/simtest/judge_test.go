package simtest_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// judge knows each commit that a home has made, and compares all copies with that.
type judge struct {
	mu       sync.Mutex
	failure  string
	commits  map[lineage.CommitID]*commit
	answered []int               // calls
	gone     map[int]bool        // those that only a lost disk had
	ids      map[id.Entry]string // what the log entries say that were given an id
	tried    map[int]bool        // calls that were made

	held       map[*station]map[string]bool // the writes that each disk has stored, see writeKey
	discarded  map[string]bool              // keys of the conflicts that an operator discarded
	resolved   map[string]bool              // conflicts that were applied or discarded since the last loss of data
	conflicted chan *station                // see awaitConflict
}

// commit is what the object was after it.
type commit struct {
	before lineage.CommitID
	has    content
	stored map[id.Station]bool // who has had it
}

// content is what a copy has: keys, files and their values, and the texts of its log.
type content struct {
	state map[string]string
	log   []string
}

func (j *judge) fail(format string, args ...any) {
	if j.failure == "" {
		j.failure = fmt.Sprintf(format, args...)
	}
}

// stored looks at what a station has stored on top of a position.
func (j *judge) stored(r *run, before lineage.CommitID, commits []storage.Commit) {
	if *endOnly || r.plant == plantRuns { // the judge knows commits by their runs
		return
	}
	now := r.content()
	j.mu.Lock()
	defer j.mu.Unlock()
	r.say("%s goes from %v to %v", r.name, before, lineage.Position(commits[len(commits)-1].Position))
	at := before
	for i := range commits {
		c := &commits[i]
		next := lineage.CommitIDOf(storage.ObjectInfo{Position: c.Position, Sequence: c.Sequence, Runs: c.Runs})
		if c.Runs == "" && next != none {
			next.Session = at.Session
		}
		if next != none && j.commits[next] == nil {
			if c.Stamp.Station != r.name || c.Incarnation != commits[0].Incarnation {
				j.fail("%s stores commit %v, which no home has made", r.name, next)
				return
			}
			j.commits[next] = &commit{before: at, has: j.after(at, c), stored: map[id.Station]bool{}}
			j.named(c.Entries)
			j.joined(r.station, next, c)
		}
		at = next
	}
	if at == none { // it is not whole yet
		return
	}
	if d := differ(now, j.commits[at].has); d != "" {
		j.fail("the copy of %s at %v is not the result of whole commits: %s", r.name, at, d)
	}
	j.hold(r.station, now)
	for p := at; p != none && !j.commits[p].stored[r.name]; p = j.commits[p].before {
		j.commits[p].stored[r.name] = true
	}
}

var none lineage.CommitID

// differ says in what two copies differ.
func differ(has, other content) string {
	var all []string
	for key, value := range has.state {
		if other.state[key] != value {
			all = append(all, fmt.Sprintf("%s is %s, not %q", key, value, other.state[key]))
		}
	}
	for key, value := range other.state {
		if _, is := has.state[key]; !is {
			all = append(all, fmt.Sprintf("%s is missing, not %s", key, value))
		}
	}
	slices.Sort(all)
	for i := range max(len(has.log), len(other.log)) {
		if i >= len(has.log) || i >= len(other.log) || has.log[i] != other.log[i] {
			all = append(all, fmt.Sprintf("from entry %d on the log is %q, not %q", i, has.log[min(i, len(has.log)):], other.log[min(i, len(other.log)):]))
			break
		}
	}
	return strings.Join(all, "; ")
}

// after gives what a copy has after one more commit.
func (j *judge) after(at lineage.CommitID, c *storage.Commit) content {
	has := content{state: map[string]string{}}
	if at != none {
		has.state, has.log = maps.Clone(j.commits[at].has.state), slices.Clone(j.commits[at].has.log)
	}
	for _, s := range c.State {
		if delete(has.state, s.Key); !s.Deleted {
			has.state[s.Key] = string(s.Value)
		}
	}
	for _, f := range c.Files {
		if delete(has.state, "file "+f.Name); !f.Deleted {
			has.state["file "+f.Name] = f.Hash
		}
	}
	for i := range c.Entries {
		has.log = append(has.log, line1(&c.Entries[i]))
	}
	return has
}

func line1(e *storage.Entry) string { return fmt.Sprintf("%v %s %s", e.ID, e.Message, e.Fields) }

// named checks that no two log entries have the same id.
func (j *judge) named(entries []storage.Entry) {
	for i := range entries {
		e, text := &entries[i], line1(&entries[i])
		if before, given := j.ids[e.ID]; given && before != text {
			j.fail("two log entries have one id: %s, and %s", before, text)
		}
		j.ids[e.ID] = text
	}
}

// content reads this station's copy.
func (r *run) content() content { return contentOf(r.storage) }

func contentOf(from storage.Storage) content {
	ctx := context.Background()
	has := content{state: map[string]string{}}
	o, _ := from.Load(ctx, object) // after a crash there is nothing, which nobody looks at
	for _, c := range o.State {
		if !c.Deleted {
			has.state[c.Key] = string(c.Value)
		}
	}
	files, _ := from.Files(ctx, storage.FilesQuery{Object: object, Limit: storage.MaxPage})
	for _, f := range files {
		has.state["file "+f.Name] = f.Hash
	}
	for q := (storage.LogsQuery{Object: object, Oldest: true, Limit: storage.MaxPage}); ; {
		page, _ := from.Logs(ctx, q)
		for i := range page.Entries {
			has.log = append(has.log, line1(&page.Entries[i]))
		}
		if q.Cursor = page.Next; q.Cursor == "" {
			return has
		}
	}
}

// record is what a log says of a branch.
type record struct {
	Branch string `json:"branch"`
	Joined bool   `json:"joined"`
}

// recordOf reads a log entry; false if it is not about a branch.
func recordOf(entry string) (r record, is bool) {
	_, fields, _ := strings.Cut(entry, "{")
	return r, json.Unmarshal([]byte("{"+fields), &r) == nil && r.Branch != ""
}

func (r record) position() (p lineage.CommitID) {
	var epoch, number uint64
	at := strings.LastIndexByte(r.Branch, '.')
	_, _ = fmt.Sscanf(r.Branch[at+1:], "%d-%d-%x", &epoch, &number, &p.Session)
	p.Position = lineage.At(epoch, number)
	return p
}

// joined checks a commit that names a branch: it has all that the branch has changed, and overwrites
// nothing that the home has changed since; or it changes nothing.
func (j *judge) joined(home *station, at lineage.CommitID, c *storage.Commit) {
	for _, e := range c.Entries[max(0, len(c.Entries)-1):] { // those before it are the branch's, and may name others
		var r record
		if json.Unmarshal(e.Fields, &r) != nil || r.Branch == "" || strings.Contains(e.Message, "applied") {
			continue
		}
		if !r.Joined {
			select {
			case j.conflicted <- home:
			default:
			}
		}
		branch := j.commits[r.position()]
		if branch == nil {
			j.fail("the log names the branch %s, which nobody has made", r.Branch)
			return
		}
		diverged := j.common(r.position(), j.commits[at].before)
		for key := range j.changed(j.recorded(r.position(), at, diverged), r.position()) {
			own := j.value(diverged, key) != j.value(j.commits[at].before, key)
			switch {
			case r.Joined && own:
				j.fail("joining the branch %s overwrites %q, which the home has changed too", r.Branch, key)
			case r.Joined && j.value(at, key) != branch.has.state[key]:
				j.fail("joining the branch %s leaves out %q", r.Branch, key)
			}
		}
		if !r.Joined && len(c.State)+len(c.Files) > 0 {
			j.fail("the branch %s is a conflict, but changes the object", r.Branch)
		}
	}
}

// recorded gives the last commit of a branch that the log names before a commit: what the branch
// had up to there was merged or became a conflict then.
func (j *judge) recorded(branch, at, diverged lineage.CommitID) lineage.CommitID {
	last, before := diverged, j.commits[at].before
	if before == none {
		return last
	}
	for _, entry := range j.commits[before].has.log {
		if r, is := recordOf(entry); is && r.position().Compare(last) > 0 && j.common(r.position(), branch) == r.position() {
			last = r.position()
		}
	}
	return last
}

func (j *judge) value(at lineage.CommitID, key string) string {
	if at == none {
		return ""
	}
	return j.commits[at].has.state[key]
}

// changed gives the keys that differ.
func (j *judge) changed(a, b lineage.CommitID) map[string]bool {
	keys := map[string]bool{}
	for _, p := range []lineage.CommitID{a, b} {
		if p != none {
			for key := range j.commits[p].has.state {
				keys[key] = true
			}
		}
	}
	maps.DeleteFunc(keys, func(key string, _ bool) bool {
		return key < jobs.End || j.value(a, key) == j.value(b, key) // both may have run the same jobs
	})
	return keys
}

// common is the last commit that two copies share.
func (j *judge) common(a, b lineage.CommitID) lineage.CommitID {
	before := map[lineage.CommitID]bool{none: true}
	for p := a; p != none; p = j.commits[p].before {
		before[p] = true
	}
	for !before[b] {
		b = j.commits[b].before
	}
	return b
}

// lose notes what nobody has any more when a station's disk is lost.
func (j *judge) lose(lost *station) {
	j.rewind(lost, content{})
	j.forgot(lost.world, lost)
}

// forgot notes the calls that no disk has any more. Without is a station whose disk is lost, or nil.
func (j *judge) forgot(w *world, without *station) {
	kept := map[int]bool{}
	for _, s := range w.stations {
		if s != without {
			for _, entry := range s.peek().log {
				kept[callOf(entry)] = true
			}
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for c := range j.tried { // also those whose answers are on their way
		if !kept[c] {
			j.gone[c] = true
		}
	}
}

func callOf(entry string) (call int) {
	_, text, _ := strings.Cut(entry, " ")
	if n, _ := fmt.Sscanf(text, "call %d", &call); n == 0 {
		return -1
	}
	return call
}

// end looks at all copies when nobody has written for a while. Gentle says that stations were neither
// cut off nor lost anything: then no branch has what another station had.
func (j *judge) end(w *world, gentle bool) {
	first := w.stations[0].now()
	want := first.content()
	for _, s := range w.stations[1:] {
		if d := differ(s.now().content(), want); d != "" {
			j.fail("the copies of %s and %s differ: %s", s.name, first.name, d)
		}
	}
	logged, ran, diverged, conflicted := map[int]int{}, map[int]int{}, false, false
	for _, entry := range want.log {
		ran[jobOf(entry)]++
		logged[callOf(entry)]++
		if r, is := recordOf(entry); is {
			diverged, conflicted = true, conflicted || !r.Joined
			j.branch(r, gentle)
		}
	}
	j.checkJobs(ran, diverged, conflicted)
	j.checkConflicts(w, want)
	for _, c := range j.answered {
		if n := logged[c]; n != 1 && !(n == 0 && j.gone[c]) {
			j.fail("call %d was answered, and stands %d times in the log", c, n)
		}
	}
}

// checkJobs checks that the job of each call ran once. It may have run on both sides if the replicas diverged, and on none if
// one side's changes became a conflict.
func (j *judge) checkJobs(ran map[int]int, diverged, conflicted bool) {
	for _, c := range j.answered {
		if n := ran[c]; n == 0 && !conflicted && !j.gone[c] || n > 1 && !diverged {
			j.fail("the job of call %d ran %d times", c, n)
		}
	}
}

func jobOf(entry string) (call int) {
	_, text, _ := strings.Cut(entry, " ")
	if n, _ := fmt.Sscanf(text, "job of call %d", &call); n == 0 {
		return -1
	}
	return call
}

// branch checks that a gentle history has no branch with a commit that was replicated.
func (j *judge) branch(r record, gentle bool) {
	if at := r.position(); gentle && !*endOnly && len(j.commits[at].stored) > 1 {
		j.fail("the line goes on without commit %v, which %v had", at, slices.SortedFunc(maps.Keys(j.commits[at].stored), cmp.Compare))
	}
}
