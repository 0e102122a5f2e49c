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

// recorder records a check's failures instead of failing the test.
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

// failures runs one check on the stores that fresh returns, and returns the failures that the check reported.
func failures(t *testing.T, c check, fresh Maker) []string {
	r := &recorder{}
	s := newSubject(t, r, fresh)
	s.timeout = 3 * time.Second // with a fault, the expected event may never happen
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.run(s)
	}()
	<-done
	return r.text
}

// badVerb matches the output of package fmt for a wrong verb, such as %!d(string=x).
var badVerb = regexp.MustCompile(`%!.?\(`)

// TestInjectedFaults breaks a correct store in one way at a time, and expects the named check to fail.
func TestInjectedFaults(t *testing.T) {
	testenv.SkipIfRace(t)
	for _, f := range append(slices.Concat(fileFaults, fieldFaults, dueFaults, forgetFaults, cursorFaults), []fault{
		{"invalid option schema", "Plugin", func(s storage.Storage) storage.Storage {
			return optioned{Storage: s, option: plugin.Option{Name: "Color"}}
		}},
		{"any option accepted", "Plugin", func(s storage.Storage) storage.Storage { return optioned{Storage: s, dropsAll: true} }},
		{"any value accepted", "Plugin", func(s storage.Storage) storage.Storage {
			return optioned{Storage: s, option: color, drops: true}
		}},
		{"declared option rejected", "Plugin", func(s storage.Storage) storage.Storage { return optioned{Storage: s, option: color} }},
		{"invalid metric name", "Plugin", func(s storage.Storage) storage.Storage {
			return withMetrics{s, func(list []plugin.Metric) { list[0].Name = "Commits" }}
		}},
		{"decreasing counter", "Plugin", func(s storage.Storage) storage.Storage {
			return withMetrics{s, func(list []plugin.Metric) { list[0].Samples[0].Counts[0] = 10 - list[0].Samples[0].Counts[0] }}
		}},
		{"changing metric help", "Plugin", func(s storage.Storage) storage.Storage {
			return withMetrics{s, func(list []plugin.Metric) { list[0].Help += fmt.Sprint(list[0].Samples[0].Value) }}
		}},
		{"lost commit", "Sequences", func(s storage.Storage) storage.Storage { return &lostCommit{Storage: s} }},
		{"partial commit", "RoundTrip", func(s storage.Storage) storage.Storage { return halfCommit{s} }},
		{"log in the wrong order", "RoundTrip", func(s storage.Storage) storage.Storage { return wrongOrder{s} }},
		{"keys in the wrong order", "RoundTrip", func(s storage.Storage) storage.Storage { return wrongKeys{s} }},
		{"listed keys in the wrong order", "Lists", func(s storage.Storage) storage.Storage { return wrongPage{s} }},
		{"prefix matches anywhere", "Lists", func(s storage.Storage) storage.Storage { return anywhere{s} }},
		{"tombstones in a page", "Tombstones", func(s storage.Storage) storage.Storage { return ghosts{s} }},
		{"page lacks its last key", "Lists", func(s storage.Storage) storage.Storage { return shortPage{s} }},
		{"page includes After", "Lists", func(s storage.Storage) storage.Storage { return inclusive{s} }},
		{"paging by offset", "StateWhileCommitting", func(s storage.Storage) storage.Storage {
			return &counted{Storage: s, at: map[string]int{}}
		}},
		{"stale state page", "Tombstones", func(s storage.Storage) storage.Storage { return &staleState{Storage: s} }},
		{"unbounded page", "Large", func(s storage.Storage) storage.Storage { return hugePage{s} }},
		{"any limit accepted", "BadQueries", func(s storage.Storage) storage.Storage { return anyLimit{s} }},
		{"duplicate entry", "LogWhileAppending", func(s storage.Storage) storage.Storage { return duplicate{s} }},
		{"lost error kind", "Incarnations", func(s storage.Storage) storage.Storage { return lostKind{s} }},
		{"stale read", "ConcurrentReads", func(s storage.Storage) storage.Storage { return &staleRead{Storage: s} }},
		{"lost tombstones", "Tombstones", func(s storage.Storage) storage.Storage { return noTombstones{s} }},
		{"export without tombstones", "Tombstones", func(s storage.Storage) storage.Storage { return exportWithoutTombstones{s} }},
		{"import loses the end of the log", "Tombstones", func(s storage.Storage) storage.Storage { return shortImport{s} }},
		{"import over an object", "Import", func(s storage.Storage) storage.Storage { return anyImport{s} }},
		{"import ignores a final reader error", "Import", func(s storage.Storage) storage.Storage { return hastyImport{s} }},
		{"failed import blocks the next", "Import", func(s storage.Storage) storage.Storage { return &stuckImport{Storage: s} }},
		{"constant boot number", "Boots", func(s storage.Storage) storage.Storage { return sameBoot{s} }},
		{"gaps accepted", "Sequences", func(s storage.Storage) storage.Storage {
			return &anySequence{Storage: s, last: map[id.Object]uint64{}}
		}},
		{"short results", "Sequences", func(s storage.Storage) storage.Storage { return shortResults{s} }},
		{"shared memory", "CallerOwnsSlices", func(s storage.Storage) storage.Storage { return &shared{Storage: s} }},
		{"filter uses each entry's own time", "LogQueries", func(s storage.Storage) storage.Storage { return ownTimes{s} }},
		{"inclusive Until", "LogQueries", func(s storage.Storage) storage.Storage { return lateEnd{s} }},
		{"case-sensitive search", "LogQueries", func(s storage.Storage) storage.Storage { return exactText{s} }},
		{"only the first field filter applies", "LogQueries", func(s storage.Storage) storage.Storage { return oneField{s} }},
		{"unbounded queries", "BadQueries", func(s storage.Storage) storage.Storage { return unbounded{s} }},
		{"time range only on page one", "LogWhileAppending", func(s storage.Storage) storage.Storage { return firstPageTimes{s} }},
		{"sizes sorted by ID", "Sizes", func(s storage.Storage) storage.Storage { return sortedSizes{s} }},
		{"serves after Close", "Closed", func(s storage.Storage) storage.Storage { return neverClosed{s} }},
	}...) {
		t.Run(f.fault, func(t *testing.T) {
			for _, c := range checks {
				if c.name != f.caughtBy {
					continue
				}
				m := NewMemory()
				if text := failures(t, c, maker(m)); len(text) > 0 {
					t.Fatalf("%s fails on the correct store: %s", c.name, text)
				}
				text := failures(t, c, func(*testing.T) storage.Storage {
					m.Crash() // a store that was not closed still holds its folder lock
					return f.wrap(m.New())
				})
				if len(text) == 0 || badVerb.MatchString(strings.Join(text, "")) {
					t.Errorf("%s missed the fault or reported it with a bad format verb: %q", c.name, text)
				}
				return
			}
			t.Errorf("unknown check %q", f.caughtBy)
		})
	}
}

// optioned declares an extra option that the wrapped store does not support. By default, all options are forwarded to the
// wrapped store. Setting drops omits the extra option, and setting dropsAll omits every option.
type optioned struct {
	storage.Storage
	option          plugin.Option
	dropsAll, drops bool
}

var color = plugin.Option{Name: "color", Type: plugin.String, Default: "red", OneOf: []string{"red", "blue"}, Doc: "The color."}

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
	if f.dropsAll {
		c.Options = nil
	}
	return f.Storage.Configure(ctx, c)
}

// withMetrics alters the store's metrics.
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
	f.n++
	if f.n == 3 {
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

// sortedSizes returns sizes sorted by object ID instead of in the requested order.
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

// duplicate repeats the first entry on every page after the first.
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

// staleRead returns the result of the previous Load.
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

type sameBoot struct{ storage.Storage }

func (f sameBoot) Boot(ctx context.Context) (storage.Boot, error) {
	b, err := f.Storage.Boot(ctx)
	if err == nil {
		b.Number = 1
	}
	return b, err
}

// anySequence renumbers commits, so that none is ever out of sequence.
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

// shared returns the same memory to every caller.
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

// TestMemory is the control for TestInjectedFaults: the suite passes on a correct store.
func TestMemory(t *testing.T) {
	testenv.SkipIfRace(t)
	Run(t, maker(NewMemory()))
}
