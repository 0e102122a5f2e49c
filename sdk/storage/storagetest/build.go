package storagetest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Shorthands for the error kinds that the suite expects.
const (
	invalid       = errs.Invalid
	notFound      = errs.NotFound
	outOfSequence = errs.OutOfSequence
	fenced        = errs.Fenced
	unavailable   = errs.Unavailable
)

// startTime is the wall-clock time of the suite's first stamp.
var startTime = time.Date(2026, 3, 1, 12, 0, 0, 123456000, time.UTC)

// stamp returns a stamp that is later than all previous ones.
func (s *subject) stamp() hlc.Stamp {
	s.tick++
	return hlc.Stamp{Time: hlc.At(startTime) + hlc.Time(s.tick), Station: testStation}
}

// make returns a valid commit in incarnation 1 that writes the sequence number to the key "n" and to one log entry. The
// given options are applied to the commit before it is returned.
func (s *subject) make(object id.Object, sequence uint64, with ...func(*storage.Commit)) storage.Commit {
	st := s.stamp()
	c := storage.Commit{
		Object: object, Incarnation: 1, Sequence: sequence, Stamp: st, RequestID: "req-1",
		State:   []storage.StateChange{{Key: "n", Value: fmt.Append(nil, sequence), Stamp: st}},
		Entries: []storage.Entry{entry(1, sequence)},
	}
	for _, f := range with {
		f(&c)
	}
	return c
}

// entry returns a log entry from testStation. The level cycles with the sequence number.
func entry(boot, sequence uint64) storage.Entry {
	levels := []storage.Level{storage.Debug, storage.Info, storage.Warning, storage.Error, storage.Critical}
	return storage.Entry{
		ID:      id.Entry{Station: testStation, Boot: boot, Sequence: sequence},
		Time:    startTime.Add(time.Duration(sequence) * time.Microsecond),
		Level:   levels[sequence%5],
		Message: fmt.Sprintf("entry %d", sequence),
		Fields:  fmt.Appendf(nil, `{"n":%d}`, sequence),
	}
}

// source returns a version that has the given text and uses up to two modules.
func source(number uint64, text string) *storage.Version {
	v := &storage.Version{
		Number:  number,
		Time:    startTime,
		Author:  "ann",
		Message: "change\tit\n",
		Hash:    storage.Hash([]byte(text)),
		Text:    []byte(text),
		NoHosts: number%2 == 0,
	}
	if n := number % 3; n > 0 { // every third version uses no modules
		v.Uses = []storage.Use{{Module: "lib_dates", Version: number, Skips: number + 1}, {Module: "lib_text", Version: math.MaxUint64}}[:n]
		v.Uses[0].Hash = storage.Hash([]byte("dates")) // the second module's hash is unknown
	}
	v.Path = [...]string{"", "shop/cart.lua", "ü\t\\n path=a@1 no-hosts", "a.lua"}[number%4]
	return v
}

func withVersion(number uint64, text string) func(*storage.Commit) {
	return func(c *storage.Commit) { c.Version = source(number, text) }
}

func withIncarnation(n uint64) func(*storage.Commit) {
	return func(c *storage.Commit) { c.Incarnation = n }
}

func withPosition(n uint64) func(*storage.Commit) {
	return func(c *storage.Commit) { c.Position = n }
}

func withDue(at uint64) func(*storage.Commit) {
	return func(c *storage.Commit) { c.Due = at }
}

func withTimelines(timelines string) func(*storage.Commit) {
	return func(c *storage.Commit) { c.Timelines = timelines }
}

// withState replaces a commit's state changes.
func withState(list ...storage.StateChange) func(*storage.Commit) {
	return func(c *storage.Commit) { c.State = list }
}

// withEntries replaces a commit's log entries.
func withEntries(list ...storage.Entry) func(*storage.Commit) {
	return func(c *storage.Commit) { c.Entries = list }
}

func withFiles(list ...storage.FileChange) func(*storage.Commit) {
	return func(c *storage.Commit) { c.Files = list }
}

// set returns a change that sets a key, with a new stamp.
func (s *subject) set(key, json string) storage.StateChange {
	return storage.StateChange{Key: key, Value: []byte(json), Stamp: s.stamp()}
}

// unset returns a change that deletes a key.
func (s *subject) unset(key string) storage.StateChange {
	return storage.StateChange{Key: key, Deleted: true, Stamp: s.stamp()}
}

// put returns a change that turns an upload into a file.
func (s *subject) put(name string, u storage.Upload) storage.FileChange {
	return storage.FileChange{Upload: u.ID, File: storage.File{
		Name: name, Type: "text/plain; charset=utf-8", Size: u.Size, Hash: u.Hash,
		Time: startTime.Add(789 * time.Nanosecond), Stamp: s.stamp(),
	}}
}

// remove returns a change that deletes a file.
func (s *subject) remove(name string) storage.FileChange {
	return storage.FileChange{File: storage.File{Name: name, Time: startTime, Stamp: s.stamp(), Deleted: true}}
}

// upload stages content for object "a" and verifies it by reading it back.
func (s *subject) upload(content string) storage.Upload {
	s.Helper()
	u, err := s.WriteFile(s.ctx, "a", strings.NewReader(content))
	if err != nil {
		s.Fatalf("WriteFile: %v", err)
	}
	if u.ID == "" || u.Size != int64(len(content)) || u.Hash != storage.Hash([]byte(content)) {
		s.Fatalf("WriteFile of %d bytes returned %+v, want an ID and the correct size and hash", len(content), u)
	}
	got, r, err := s.ReadUpload(s.ctx, "a", u.ID)
	if s.read("ReadUpload", r, err) != content || got != u {
		s.Errorf("ReadUpload of %d bytes returned the wrong content or metadata: got %+v, want %+v", len(content), got, u)
	}
	return u
}

// commit stores the batch and checks that there is one result per commit.
func (s *subject) commit(batch ...storage.Commit) []error {
	s.Helper()
	results := s.Commit(s.ctx, batch)
	if len(results) != len(batch) {
		s.Fatalf("Commit with a batch of %d commits returned %d results, want one per commit", len(batch), len(results))
	}
	return results
}

// must stores the batch and adds it to the model. It fails the test if any commit is rejected.
func (s *subject) must(batch ...storage.Commit) {
	s.Helper()
	for i, err := range s.commit(slices.Clone(batch)...) {
		if err != nil {
			s.Fatalf("commit %d of %d (%s %d): %v", i, len(batch), batch[i].Object, batch[i].Sequence, err)
		}
		s.model.apply(batch[i])
	}
}

// rejected checks that c is rejected with an error of kind want.
func (s *subject) rejected(what string, c storage.Commit, want errs.Kind) {
	s.Helper()
	s.kind(what, s.commit(c)[0], want)
}

func (s *subject) kind(what string, err error, want errs.Kind) {
	s.Helper()
	if !errs.Is(err, want) {
		s.Errorf("%s: got %v, want an error of kind %s", what, err, want)
	}
}

// texts compares byte slices using bytes.Equal. The default comparison takes a minute for a few megabytes.
var texts = cmp.FilterValues(func(a, b []byte) bool { return len(a)+len(b) > 0 }, cmp.Comparer(bytes.Equal))

// equal reports any difference between got and want. It treats nil and empty slices as equal, and compares times by
// instant.
func (s *subject) equal(what string, got, want any) {
	s.Helper()
	if diff := cmp.Diff(want, got, cmpopts.EquateEmpty(), texts); diff != "" {
		if len(diff) > 4000 {
			diff = diff[:4000] + "…"
		}
		s.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func (s *subject) boot() storage.Boot {
	s.Helper()
	b, err := s.Boot(s.ctx)
	if err != nil {
		s.Fatalf("Boot: %v", err)
	}
	return b
}

func (s *subject) load(object id.Object) storage.Object {
	s.Helper()
	o, err := s.Load(s.ctx, object)
	if err != nil {
		s.Fatalf("Load %s: %v", object, err)
	}
	return o
}

func (s *subject) state(q storage.StateQuery) storage.StatePage {
	s.Helper()
	p, err := s.State(s.ctx, q)
	if err != nil {
		s.Fatalf("State %+v: %v", q, err)
	}
	if len(p.Items) > q.Limit || p.Next != "" && p.Next <= q.After {
		s.Fatalf("State %+v: got %d items and Next = %q, want at most Limit items and a Next that advances", q, len(p.Items), p.Next)
	}
	return p
}

func (s *subject) logs(q storage.LogsQuery) storage.LogsPage {
	s.Helper()
	p, err := s.Logs(s.ctx, q)
	if err != nil {
		s.Fatalf("Logs %+v: %v", q, err)
	}
	for _, c := range append([]string{p.Next}, p.Cursors...) {
		if len(c) > storage.MaxCursor || strings.ContainsFunc(c, func(r rune) bool { return r <= ' ' || r > '~' }) {
			s.Errorf("Logs %+v: got cursor %q, want at most MaxCursor printable ASCII characters without whitespace", q, c)
		}
	}
	if len(p.Entries) > q.Limit || q.WithCursors && len(p.Cursors) != len(p.Entries) {
		s.Fatalf("Logs %+v: got %d entries and %d cursors, want at most Limit entries and one cursor each if requested",
			q, len(p.Entries), len(p.Cursors))
	}
	return p
}

// endless is an upper bound on the number of items or pages in any list that the suite reads.
const endless = 10_000

// allState returns all matching keys, reading them in pages of q.Limit.
func (s *subject) allState(q storage.StateQuery) (all []storage.StateChange) {
	s.Helper()
	for { // terminates, because s.state checks that Next advances
		p := s.state(q)
		all = append(all, p.Items...)
		q.After = p.Next
		if q.After == "" {
			return all
		}
	}
}

// allLogs returns all matching log entries, reading them in pages of q.Limit.
func (s *subject) allLogs(q storage.LogsQuery) (all []storage.Entry) {
	s.Helper()
	for range endless {
		p := s.logs(q)
		all = append(all, p.Entries...)
		q.Cursor = p.Next
		if q.Cursor == "" {
			return all
		}
	}
	s.Fatalf("paging through the log of %s never ends", q.Object)
	return nil
}

// pages reads a paginated list until a page is not full. The page function returns the items that follow last, which is nil
// for the first page.
func pages[T any](s *subject, limit int, page func(last *T) ([]T, error)) (all []T) {
	s.Helper()
	for last := (*T)(nil); ; last = &all[len(all)-1] {
		list, err := page(last)
		if err != nil || len(list) > limit {
			s.Fatalf("listing %T with limit %d: got %d items (error: %v)", last, limit, len(list), err)
		}
		all = append(all, list...)
		if len(list) < limit {
			return all
		}
		if len(all) > endless {
			s.Fatalf("paging through %T never ends", last)
		}
	}
}

func (s *subject) allObjects(q storage.ObjectsQuery) []storage.ObjectInfo {
	s.Helper()
	return pages(s, q.Limit, func(last *storage.ObjectInfo) ([]storage.ObjectInfo, error) {
		if last != nil {
			q.After = last.Object
		}
		return s.Objects(s.ctx, q)
	})
}

func (s *subject) allVersions(object id.Object, limit int) []storage.Version {
	s.Helper()
	return pages(s, limit, func(last *storage.Version) ([]storage.Version, error) {
		q := storage.VersionsQuery{Object: object, Limit: limit}
		if last != nil {
			q.Before = last.Number
		}
		return s.Versions(s.ctx, q)
	})
}

func (s *subject) allFiles(q storage.FilesQuery) []storage.File {
	s.Helper()
	return pages(s, q.Limit, func(last *storage.File) ([]storage.File, error) {
		if last != nil {
			q.After = last.Name
		}
		return s.Files(s.ctx, q)
	})
}

// read returns the contents of a reader from ReadFile, ReadUpload or Export, and closes the reader.
func (s *subject) read(what string, r io.ReadCloser, err error) string {
	s.Helper()
	if err != nil {
		s.Fatalf("%s: %v", what, err)
	}
	b, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		s.Fatalf("reading from %s: %v", what, err)
	}
	return string(b)
}

// content returns the content of a file in object "a", starting at the given offset.
func (s *subject) content(name string, from int64) string {
	s.Helper()
	_, r, err := s.ReadFile(s.ctx, "a", name, from)
	return s.read("ReadFile "+name, r, err)
}

func (s *subject) export(object id.Object) string {
	s.Helper()
	r, err := s.Export(s.ctx, object)
	return s.read("Export", r, err)
}
