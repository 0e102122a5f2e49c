//go:build soak

package storagetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// recorder keeps a check's verdict from the test that runs it.
type recorder struct {
	mu   sync.Mutex
	text []string
}

func (*recorder) Helper() {}

func (r *recorder) Errorf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.text = append(r.text, fmt.Sprintf(format, args...))
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

// verdict runs one check on stores that fresh gives.
func verdict(t *testing.T, c check, fresh Maker) []string {
	r := &recorder{}
	s := newSubject(t, r, fresh)
	s.patience = 3 * time.Second // what a fault keeps from happening is waited for in vain
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.run(s)
	}()
	<-done
	return r.text
}

// badVerb is what package fmt writes where it cannot say something, such as %!d(string=x).
var badVerb = regexp.MustCompile(`%!.?\(`)

// TestPlantedFaults breaks a correct store in one way at a time. The check
// that is named must see it.
func TestPlantedFaults(t *testing.T) {
	testenv.SkipIfRace(t)
	for _, f := range append(slices.Concat(fileFaults, workingFaults, dueFaults, forgetFaults, placeFaults), []fault{
		{"a declaration that is not sound", "Plugin", func(s storage.Storage) storage.Storage {
			return optioned{Storage: s, option: plugin.Option{Name: "Colour"}}
		}},
		{"any option is taken", "Plugin", func(s storage.Storage) storage.Storage { return optioned{Storage: s, deaf: true} }},
		{"any value is taken", "Plugin", func(s storage.Storage) storage.Storage { return optioned{Storage: s, option: colour, drops: true} }},
		{"an option that is declared and not known", "Plugin", func(s storage.Storage) storage.Storage { return optioned{Storage: s, option: colour} }},
		{"a metric whose name is none", "Plugin", func(s storage.Storage) storage.Storage {
			return withMetrics{s, func(list []plugin.Metric) { list[0].Name = "Commits" }}
		}},
		{"a counter that falls", "Plugin", func(s storage.Storage) storage.Storage {
			return withMetrics{s, func(list []plugin.Metric) { list[0].Samples[0].Counts[0] = 10 - list[0].Samples[0].Counts[0] }}
		}},
		{"a metric that changes its help", "Plugin", func(s storage.Storage) storage.Storage {
			return withMetrics{s, func(list []plugin.Metric) { list[0].Help += fmt.Sprint(list[0].Samples[0].Value) }}
		}},
		{"lost commit", "Sequences", func(s storage.Storage) storage.Storage { return &lostCommit{Storage: s} }},
		{"half a commit", "RoundTrip", func(s storage.Storage) storage.Storage { return halfCommit{s} }},
		{"a version without its modules", "RoundTrip", func(s storage.Storage) storage.Storage { return noUses{s} }},
		{"log in the wrong order", "RoundTrip", func(s storage.Storage) storage.Storage { return wrongOrder{s} }},
		{"keys in the wrong order", "RoundTrip", func(s storage.Storage) storage.Storage { return wrongKeys{s} }},
		{"listed keys in the wrong order", "Lists", func(s storage.Storage) storage.Storage { return wrongPage{s} }},
		{"a prefix that matches anywhere", "Lists", func(s storage.Storage) storage.Storage { return anywhere{s} }},
		{"tombstones in a page", "Tombstones", func(s storage.Storage) storage.Storage { return ghosts{s} }},
		{"a page that lacks its last key", "Lists", func(s storage.Storage) storage.Storage { return shortPage{s} }},
		{"a page that begins with After", "Lists", func(s storage.Storage) storage.Storage { return inclusive{s} }},
		{"a walk by number and not by key", "StateWhileCommitting", func(s storage.Storage) storage.Storage { return &counted{Storage: s, at: map[string]int{}} }},
		{"state from the page before", "Tombstones", func(s storage.Storage) storage.Storage { return &staleState{Storage: s} }},
		{"a page without end", "Large", func(s storage.Storage) storage.Storage { return hugePage{s} }},
		{"any limit taken", "BadQueries", func(s storage.Storage) storage.Storage { return anyLimit{s} }},
		{"duplicate entry", "LogWhileAppending", func(s storage.Storage) storage.Storage { return duplicate{s} }},
		{"lost error kind", "Incarnations", func(s storage.Storage) storage.Storage { return lostKind{s} }},
		{"stale read", "ConcurrentReads", func(s storage.Storage) storage.Storage { return &staleRead{Storage: s} }},
		{"lost tombstones", "Tombstones", func(s storage.Storage) storage.Storage { return noTombstones{s} }},
		{"export without tombstones", "Tombstones", func(s storage.Storage) storage.Storage { return thinExport{s} }},
		{"import that loses the end of the log", "Tombstones", func(s storage.Storage) storage.Storage { return shortImport{s} }},
		{"import over an object", "Import", func(s storage.Storage) storage.Storage { return anyImport{s} }},
		{"import that does not wait for the end", "Import", func(s storage.Storage) storage.Storage { return hasty{s} }},
		{"import that keeps the name of one that failed", "Import", func(s storage.Storage) storage.Storage { return &jammed{Storage: s} }},
		{"boot that stays", "Boots", func(s storage.Storage) storage.Storage { return sameBoot{s} }},
		{"gaps accepted", "Sequences", func(s storage.Storage) storage.Storage { return &anySequence{Storage: s, last: map[id.Object]uint64{}} }},
		{"short results", "Sequences", func(s storage.Storage) storage.Storage { return shortResults{s} }},
		{"shared memory", "CallerOwnsSlices", func(s storage.Storage) storage.Storage { return &shared{Storage: s} }},
		{"times by the entry alone", "LogQueries", func(s storage.Storage) storage.Storage { return ownTimes{s} }},
		{"until that includes its time", "LogQueries", func(s storage.Storage) storage.Storage { return lateEnd{s} }},
		{"text with its case", "LogQueries", func(s storage.Storage) storage.Storage { return exactText{s} }},
		{"one field filter for all", "LogQueries", func(s storage.Storage) storage.Storage { return oneField{s} }},
		{"unbounded queries", "BadQueries", func(s storage.Storage) storage.Storage { return unbounded{s} }},
		{"times on the first page alone", "LogWhileAppending", func(s storage.Storage) storage.Storage { return firstPageTimes{s} }},
		{"sizes in the order of the ids", "Sizes", func(s storage.Storage) storage.Storage { return sortedSizes{s} }},
		{"answers when closed", "Closed", func(s storage.Storage) storage.Storage { return neverClosed{s} }},
	}...) {
		t.Run(f.fault, func(t *testing.T) {
			for _, c := range checks {
				if c.name != f.caughtBy {
					continue
				}
				m := NewMemory()
				if text := verdict(t, c, maker(m)); len(text) > 0 {
					t.Fatalf("%s fails on the correct store: %s", c.name, text)
				}
				text := verdict(t, c, func(*testing.T) storage.Storage {
					m.Crash() // a store that was not closed holds its folder
					return f.wrap(m.New())
				})
				if len(text) == 0 || badVerb.MatchString(strings.Join(text, "")) {
					t.Errorf("%s does not see it, or cannot say it: %q", c.name, text)
				}
				return
			}
			t.Errorf("there is no check %q", f.caughtBy)
		})
	}
}

// optioned declares an option, if it has one, that the store within does not
// know. Deaf it hands on no options, else all, or all but that one.
type optioned struct {
	storage.Storage
	option      plugin.Option
	deaf, drops bool
}

var colour = plugin.Option{Name: "colour", Type: plugin.String, Default: "red", OneOf: []string{"red", "blue"}, Doc: "The colour."}

func (f optioned) Info() plugin.Info {
	i := f.Storage.Info()
	if f.option.Name != "" {
		i.Options = plugin.Schema{f.option}
	}
	return i
}

func (f optioned) Configure(ctx context.Context, c plugin.Config) error {
	if f.drops {
		c.Options = maps.Clone(c.Options)
		delete(c.Options, f.option.Name)
	}
	if f.deaf {
		c.Options = nil
	}
	return f.Storage.Configure(ctx, c)
}

// withMetrics changes what the store reports.
type withMetrics struct {
	storage.Storage
	change func([]plugin.Metric)
}

func (f withMetrics) Metrics(ctx context.Context) []plugin.Metric {
	list := f.Storage.Metrics(ctx)
	f.change(list)
	return list
}

// lostCommit acknowledges its third batch without storing it.
type lostCommit struct {
	storage.Storage
	n int
}

func (f *lostCommit) Commit(ctx context.Context, c []storage.Commit) []error {
	if f.n++; f.n == 3 {
		return make([]error, len(c))
	}
	return f.Storage.Commit(ctx, c)
}

type halfCommit struct{ storage.Storage }

func (f halfCommit) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		list[i].Entries = list[i].Entries[:len(list[i].Entries)/2]
	}
	return f.Storage.Commit(ctx, list)
}

// sortedSizes gives sizes in another order than it was asked.
type sortedSizes struct{ storage.Storage }

func (f sortedSizes) Sizes(ctx context.Context, objects []id.Object) ([]int64, error) {
	return f.Storage.Sizes(ctx, slices.Sorted(slices.Values(objects)))
}

type wrongOrder struct{ storage.Storage }

func (f wrongOrder) Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	p, err := f.Storage.Logs(ctx, q)
	if n := len(p.Entries); n > 1 {
		p.Entries[0], p.Entries[n-1] = p.Entries[n-1], p.Entries[0]
	}
	return p, err
}

type wrongKeys struct{ storage.Storage }

func (f wrongKeys) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	if n := len(l.State); n > 1 {
		l.State[0], l.State[n-1] = l.State[n-1], l.State[0]
	}
	return l, err
}

// duplicate gives the newest entry again with each page after the first.
type duplicate struct{ storage.Storage }

func (f duplicate) Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	p, err := f.Storage.Logs(ctx, q)
	if q.Cursor != "" && len(p.Entries) > 1 {
		p.Entries = append(p.Entries[:1:1], p.Entries[:len(p.Entries)-1]...)
	}
	return p, err
}

type lostKind struct{ storage.Storage }

func (f lostKind) Commit(ctx context.Context, c []storage.Commit) []error {
	results := f.Storage.Commit(ctx, c)
	for i, err := range results {
		if err != nil {
			results[i] = errors.New(err.Error())
		}
	}
	return results
}

// staleRead gives each object as it was at the Load before.
type staleRead struct {
	storage.Storage
	mu   sync.Mutex
	last storage.Object
}

func (f *staleRead) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	now, err := f.Storage.Load(ctx, o)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.last.Object != o {
		f.last = now
	}
	old := f.last
	f.last = now
	return old, err
}

type noTombstones struct{ storage.Storage }

func (f noTombstones) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	var live []storage.StateChange
	for _, c := range l.State {
		if !c.Deleted {
			live = append(live, c)
		}
	}
	l.State = live
	return l, err
}

// noUses forgets which modules a version runs with.
type noUses struct{ storage.Storage }

func (f noUses) Commit(ctx context.Context, commits []storage.Commit) []error {
	commits = slices.Clone(commits)
	for i := range commits {
		if v := commits[i].Version; v != nil {
			bare := *v
			bare.Uses = nil
			commits[i].Version = &bare
		}
	}
	return f.Storage.Commit(ctx, commits)
}

type sameBoot struct{ storage.Storage }

func (f sameBoot) Boot(ctx context.Context) (storage.Boot, error) {
	b, err := f.Storage.Boot(ctx)
	if err == nil {
		b.Number = 1
	}
	return b, err
}

// anySequence numbers the commits by itself, so that none is out of sequence.
type anySequence struct {
	storage.Storage
	last map[id.Object]uint64
}

func (f *anySequence) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		f.last[list[i].Object]++
		list[i].Sequence = f.last[list[i].Object]
	}
	return f.Storage.Commit(ctx, list)
}

type shortResults struct{ storage.Storage }

func (f shortResults) Commit(ctx context.Context, c []storage.Commit) []error {
	r := f.Storage.Commit(ctx, c)
	if len(r) > 1 {
		r = r[:1]
	}
	return r
}

// shared hands the same memory to every caller.
type shared struct {
	storage.Storage
	object *storage.Object
}

func (f *shared) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	if f.object != nil {
		return *f.object, nil
	}
	l, err := f.Storage.Load(ctx, o)
	f.object = &l
	return l, err
}

type neverClosed struct{ storage.Storage }

func (neverClosed) Close(context.Context) error { return nil }

// TestMemory is the control for TestPlantedFaults: the suite passes on a correct store.
func TestMemory(t *testing.T) {
	testenv.SkipIfRace(t)
	Run(t, maker(NewMemory()))
}
