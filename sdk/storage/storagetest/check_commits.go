package storagetest

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/internal/plugintest"
	"github.com/dbbasic/station/sdk/storage"
)

// awkward holds strings that can break a line-based store, and keys whose byte order differs from their alphabetical or
// escaped order.
var awkward = []string{
	"plain", " ", "\t", "\n", "\r", "\r\n", "\x00", "\\", `\t`, `\n`, `\\`, "a\tb\nc\\d", "\x1b[31m", "\x7f",
	"a", "ab", "a\x01", "a 1", "a1", "B", "10", "9",
	"ключ", "日本語", "🦊", "\u2028", "\ufeff", "-", "#", "key", "\tkey\tvalue\t",
	strings.Repeat("k", storage.MaxKey), strings.Repeat("ü", storage.MaxKey/2),
}

// awkwardNames holds file names that can break a store that maps them to the file system.
var awkwardNames = []string{
	"plain.txt", "index.tsv", "%index.tsv", "index.tsv.tmp", ".tmp", "a.tmp", "%a.tmp",
	".upload-1-1", "%.upload-1-1", ".hidden", "%", "%%", "...",
	" ", "a b", "-", "~", "*", "%2F", "ключ", "日本語", "🦊", "con",
	strings.Repeat("n", storage.MaxFileName), "%" + strings.Repeat("n", storage.MaxFileName-1),
	strings.Repeat("ü", storage.MaxFileName/2),
	"a", "a/b", "a/b/c.js", "a%2Fb", "a_b", "b", "index.tsv/a", "a/index.tsv", ".tmp/a", "a/.tmp", ".well-known/..a",
	strings.Repeat("n/", storage.MaxFileName/2-1) + "n",
}

func checkRoundTrip(s *subject) {
	values := []string{
		`""`, `null`, `true`, `0`, `-1.5e300`, `{}`, `[]`, `"\t\n\r\\\u0000"`, `{"a":[1,{"b":"ü"}]}`, " 1", "[1,\n2]", "[1,\t2]",
	}
	c := s.make("a", 1, withVersion(1, "-- \t\r\n\x00\\ \xff\xfe\nreturn 1"))
	for i, k := range awkward {
		c.State = append(c.State, s.set(k, values[i%len(values)]))
		c.Entries = append(c.Entries, storage.Entry{
			ID: entry(1, uint64(i+2)).ID, Time: startTime, Level: storage.Info, Message: k + "\xff",
		})
	}
	for i, name := range awkwardNames {
		f := s.put(name, s.upload(strings.Repeat(name+"\r\n\x00\xff", i%3)))
		if i%4 == 3 {
			f.Type = ""
		}
		c.Files = append(c.Files, f)
	}
	c.Entries = append(c.Entries, storage.Entry{ID: id.Entry{Station: "other", Boot: 9, Sequence: 5},
		Time:  startTime.In(time.FixedZone("x", 3600)).Add(789 * time.Nanosecond),
		Level: storage.Error, Message: "", Fields: []byte("{\"a\\tb\":\n\"\\n\"}")})
	c.RequestID, c.Source = "a\tb\nc", 7
	s.must(c, s.make("a", 2, withVersion(2, "")))
	s.verifyDurable()
}

// checkLarge stores more data of each kind than fits in a page, a message or an archive part.
func checkLarge(s *subject) {
	c := s.make("a", 1, withVersion(1, strings.Repeat("-- a line\n", 25<<10)),
		withFiles(s.put("f", s.upload(strings.Repeat("0123456789abcdef", 5<<16)))))
	for i := range 9 { // more than a page
		c.State = append(c.State, s.set(fmt.Sprintf("k%02d", i), `"`+strings.Repeat(`a\tü`, 100<<10)+`"`))
	}
	for i := range uint64(400) {
		e := entry(7, 100+i)
		e.Message = fmt.Sprint(i, strings.Repeat("x\n", 1500))
		c.Entries = append(c.Entries, e)
	}
	s.must(c)
	size := 0
	p := s.state(storage.StateQuery{Object: "a", Limit: storage.MaxPage})
	for _, c := range p.Items {
		size += len(c.Value)
	}
	if size > 6<<20 || p.Next == "" {
		s.Errorf("State returned a page of %d bytes with Next = %q, want about 4 MiB and a non-empty Next", size, p.Next)
	}
	s.verifyDurable()
}

// checkSequences checks that a store accepts only the next sequence number. A rejected commit must have no effect, and
// must cause later commits for the same object to fail, without affecting commits for other objects.
func checkSequences(s *subject) {
	s.rejected("first commit with sequence 2", s.make("a", 2), outOfSequence)
	s.must(s.make("a", 1), s.make("b", 1), s.make("a", 2), s.make("a", 3))
	s.rejected("repeated sequence 3", s.make("a", 3), outOfSequence)
	s.rejected("sequence 5 after 3", s.make("a", 5), outOfSequence)
	s.verifyDurable()
	s.rejected("repeated sequence 3 after reopening", s.make("a", 3), outOfSequence)
	if r := s.Commit(s.ctx, nil); len(r) != 0 {
		s.Errorf("Commit of an empty batch returned %d results, want 0", len(r))
	}

	u := s.upload("x")
	files := []storage.FileChange{s.put("f", u), s.put("g", u)} // uses the same upload twice
	good := s.make("b", 2)
	for i, err := range s.commit(s.make("a", 4, withFiles(files...)), good, s.make("a", 4), s.make("a", 5), s.make("a", 1)) {
		switch i {
		case 0:
			s.kind("invalid commit", err, invalid)
		case 1:
			if err != nil {
				s.Errorf("commit to another object after an invalid commit: got %v, want nil", err)
			}
		default:
			s.kind("commit to the same object after an invalid commit", err, outOfSequence)
		}
	}
	s.model["b"] = append(s.model["b"], good)
	s.must(s.make("a", 4, withFiles(files[0])),
		storage.Commit{Object: "c", Incarnation: 1, Sequence: 1, Stamp: s.stamp()}) // an empty commit
	s.verifyDurable()
}

// checkIncarnations checks that a new incarnation starts empty and that older incarnations are rejected.
func checkIncarnations(s *subject) {
	s.must(s.make("a", 1, withVersion(1, "one"), withPosition(5)),
		s.make("a", 2, withVersion(2, "two"), withPosition(5), withState(s.set("old", "1")), withFiles(s.put("f", s.upload("old")))))
	s.rejected("commit with an older position", s.make("a", 3, withPosition(4)), fenced)
	s.rejected("commit that resets the position to 0", s.make("a", 3), fenced)
	s.rejected("new incarnation that restarts the sequence", s.make("a", 1, withIncarnation(2)), outOfSequence)
	late := s.upload("made before the new incarnation")
	cursor := s.logs(storage.LogsQuery{Object: "a", Limit: 1, WithCursors: true}).Cursors[0]
	s.must(s.make("a", 3, withIncarnation(2), withPosition(1))) // positions restart in each incarnation
	s.verify("in a new incarnation")
	s.rejected("commit to an older incarnation", s.make("a", 4, withPosition(9)), fenced)
	s.rejected("commit that reuses a version number from the older incarnation",
		s.make("a", 4, withIncarnation(2), withPosition(1), withVersion(1, "x")), invalid)
	_, err := s.Logs(s.ctx, storage.LogsQuery{Object: "a", Oldest: true, Limit: 1, Cursor: cursor})
	s.kind("Logs with a cursor from the older incarnation", err, invalid)
	_, err = s.Version(s.ctx, "a", 2)
	s.kind("Version from the older incarnation", err, notFound)
	_, _, err = s.ReadFile(s.ctx, "a", "f", 0)
	s.kind("ReadFile from the older incarnation", err, notFound)
	s.must(s.make("a", 4, withIncarnation(2), withPosition(2), withVersion(3, "three"), withFiles(s.put("g", late))))
	s.verifyDurable()
	s.rejected("commit with an older position after reopening", s.make("a", 5, withIncarnation(2), withPosition(1)), fenced)

	// Start two more incarnations in one batch. The second incarnation has source versions again.
	s.must(s.make("a", 5, withIncarnation(3), withFiles(s.put("f", s.upload("3")))),
		s.make("a", 6, withIncarnation(5), withVersion(2, "two"), withFiles(s.put("g", s.upload("5")))),
		s.make("a", 7, withIncarnation(5), withVersion(3, "three")))
	s.rejected("commit of an existing version", s.make("a", 8, withIncarnation(5), withVersion(3, "three")), invalid)
	s.verifyDurable()
}

// checkTombstones checks that a deletion is kept with its stamp until the key or file is recreated.
func checkTombstones(s *subject) {
	s.must(s.make("a", 1, withFiles(s.put("f", s.upload("one")), s.put("g", s.upload("")))))
	gone := s.unset("n")
	gone.Stamp.Station = "elsewhere"
	s.must(s.make("a", 2, withState(gone, s.unset("never")),
		withFiles(s.remove("f"), s.remove("never"), s.put("g", s.upload("two, longer")))))
	_, _, err := s.ReadFile(s.ctx, "a", "f", 0)
	s.kind("ReadFile of a deleted file", err, notFound)
	s.verifyDurable()
	s.must(s.make("a", 3, withFiles(s.put("f", s.upload("back")), s.put("g", s.upload("")))))
	s.verifyDurable()
}

// checkTombstoneExpiry checks that tombstones up to the Forget stamp disappear, that later tombstones remain, and that compaction
// never restores deleted data.
func checkTombstoneExpiry(s *subject) {
	sequence := uint64(0)
	// change sets or deletes 500-byte keys. Many such keys trigger compaction in stores that merge files.
	change := func(from, to int, deleted bool) hlc.Time {
		sequence++
		c := s.make("a", sequence, withState(), withEntries())
		for i := from; i < to; i++ {
			ch := storage.StateChange{Key: fmt.Sprintf("%04d", i) + strings.Repeat("x", 496), Deleted: deleted, Stamp: c.Stamp}
			if !deleted {
				ch.Value = fmt.Append(nil, sequence)
			}
			c.State = append(c.State, ch)
		}
		s.must(c)
		return c.Stamp.Time
	}
	forget := func(until hlc.Time, with ...func(*storage.Commit)) {
		sequence++
		s.must(s.make("a", sequence, append(with, func(c *storage.Commit) { c.Forget = until })...))
	}
	const keys = 1500
	change(0, keys, false)
	forget(0, withFiles(s.put("f", s.upload("f")), s.put("g", s.upload("g"))))
	s.reopen()
	forget(0, withFiles(s.remove("f")))
	until := change(10, keys, true)
	change(8, 10, true)
	forget(until, withFiles(s.remove("g")))
	// Check immediately, before the store has had time to remove the rows.
	if list := s.allFiles(storage.FilesQuery{Object: "a", Limit: 9, Tombstones: true}); len(list) != 1 {
		s.Errorf("got file tombstones %+v, want only g because f has expired", list)
	}
	s.verifyDurable()
	s.reopen()
	forget(until - 1)
	s.verify("after a commit with an earlier Forget time")
	change(10, 20, false)
	until = change(10, 15, true)
	change(20, keys, false)
	forget(until)
	s.verifyDurable()
	forget(0, withIncarnation(2), withState(s.unset("never")))
	s.verifyDurable()
}

// checkTimelines checks that Timelines persists until another commit sets it or a new incarnation starts.
func checkTimelines(s *subject) {
	s.must(s.make("a", 1, withTimelines("1/0/0/")))
	s.must(s.make("a", 2))
	s.verifyDurable()
	s.must(s.make("a", 3, withPosition(7), withTimelines("1/0/0/,2a/3/4/s1.2.3"), withState(), withEntries()))
	s.verifyDurable()
	s.must(s.make("a", 4, withIncarnation(2)))
	s.verifyDurable()
}

// checkInvalid checks that the store rejects commits whose data could not be read back unchanged.
func checkInvalid(s *subject) {
	s.must(s.make("a", 1, withVersion(1, "one")))
	u := s.upload("x")
	key := func(f func(*storage.StateChange)) func(*storage.Commit) {
		return func(c *storage.Commit) { f(&c.State[0]) }
	}
	entry := func(f func(*storage.Entry)) func(*storage.Commit) {
		return func(c *storage.Commit) { f(&c.Entries[0]) }
	}
	path := func(p string) func(*storage.Commit) {
		return func(c *storage.Commit) { c.Version = source(2, "two"); c.Version.Path = p }
	}
	uses := func(list ...storage.Use) func(*storage.Commit) {
		return func(c *storage.Commit) { c.Version = source(2, "two"); c.Version.Uses = list }
	}
	file := func(f func(*storage.FileChange)) func(*storage.Commit) {
		return func(c *storage.Commit) { c.Files = []storage.FileChange{s.put("f", u)}; f(&c.Files[0]) }
	}
	name := func(n string) func(*storage.Commit) { return file(func(c *storage.FileChange) { c.Name = n }) }
	for what, with := range map[string]func(*storage.Commit){
		"empty key":                   key(func(c *storage.StateChange) { c.Key = "" }),
		"513-byte key":                key(func(c *storage.StateChange) { c.Key = strings.Repeat("k", 513) }),
		"invalid UTF-8 in key":        key(func(c *storage.StateChange) { c.Key = "a\xff" }),
		"invalid JSON value":          key(func(c *storage.StateChange) { c.Value = []byte("{a}") }),
		"two JSON values":             key(func(c *storage.StateChange) { c.Value = []byte("1 2") }),
		"missing value":               key(func(c *storage.StateChange) { c.Value = nil }),
		"deletion with a value":       key(func(c *storage.StateChange) { c.Deleted = true }),
		"change without a stamp":      key(func(c *storage.StateChange) { c.Stamp = hlc.Stamp{} }),
		"duplicate key":               func(c *storage.Commit) { c.State = append(c.State, c.State[0]) },
		"sequence 0":                  func(c *storage.Commit) { c.Sequence = 0 },
		"incarnation 0":               func(c *storage.Commit) { c.Incarnation = 0 },
		"commit without a stamp":      func(c *storage.Commit) { c.Stamp = hlc.Stamp{} },
		"empty object ID":             func(c *storage.Commit) { c.Object = "" },
		"path as object ID":           func(c *storage.Commit) { c.Object = "../x" },
		"uppercase object ID":         func(c *storage.Commit) { c.Object = "A" },
		"unknown log level":           entry(func(e *storage.Entry) { e.Level = "LOUD" }),
		"log entry without an ID":     entry(func(e *storage.Entry) { e.ID.Sequence = 0 }),
		"log fields as a JSON array":  entry(func(e *storage.Entry) { e.Fields = []byte("[]") }),
		"invalid JSON in log fields":  entry(func(e *storage.Entry) { e.Fields = []byte("{") }),
		"newline in Timelines":        withTimelines("1/0/0/\n"),
		"duplicate version number":    withVersion(1, "two"),
		"version 0":                   withVersion(0, "two"),
		"wrong version hash":          func(c *storage.Commit) { c.Version = source(2, "two"); c.Version.Text = []byte("other") },
		"module without a version":    uses(storage.Use{Module: "lib_a"}),
		"path as module ID":           uses(storage.Use{Module: "../lib_a", Version: 1}),
		"modules not sorted by ID":    uses(storage.Use{Module: "lib_b", Version: 1}, storage.Use{Module: "lib_a", Version: 1}),
		"invalid module hash":         uses(storage.Use{Module: "lib_a", Version: 1, Hash: "a b"}),
		"absolute script path":        path("/a.lua"),
		"script path containing ..":   path("../a.lua"),
		"script path .":               path("."),
		"too many modules":            uses(manyUses()...),
		"empty file name":             name(""),
		"201-byte file name":          name(strings.Repeat("n", 201)),
		"invalid UTF-8 in file name":  name("a\xff"),
		"leading slash in file name":  name("/a"),
		"trailing slash in file name": name("a/"),
		"double slash in file name":   name("a//b"),
		"file name starting with ../": name("../a"),
		"file name containing /../":   name("a/../b"),
		"file name containing /./":    name("a/./b"),
		"backslash in file name":      name(`a\b`),
		"file named .":                name("."),
		"file named ..":               name(".."),
		"tab in file name":            name("a\tb"),
		"NUL in file name":            name("a\x00"),
		"DEL in file name":            name("\x7f"),
		"C1 control in file name":     name("\u0085"),
		"duplicate file name":         withFiles(s.put("f", u), s.remove("f")),
		"newline in media type":       file(func(c *storage.FileChange) { c.Type = "text/plain\n" }),
		"non-ASCII media type":        file(func(c *storage.FileChange) { c.Type = "text/ü" }),
		"256-byte media type":         file(func(c *storage.FileChange) { c.Type = strings.Repeat("t", 256) }),
		"file without a stamp":        file(func(c *storage.FileChange) { c.Stamp = hlc.Stamp{} }),
		"five-digit year":             file(func(c *storage.FileChange) { c.Time = time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC) }),
		"negative file size":          file(func(c *storage.FileChange) { c.Size = -1 }),
		"missing file hash":           file(func(c *storage.FileChange) { c.Hash = "" }),
		"uppercase file hash":         file(func(c *storage.FileChange) { c.Hash = strings.ToUpper(c.Hash) }),
		"deleted file with metadata":  file(func(c *storage.FileChange) { c.Deleted, c.Upload = true, "" }),
		"deleted file with an upload": file(func(c *storage.FileChange) { c.Deleted, c.Type, c.Size, c.Hash = true, "", 0, "" }),
	} {
		s.rejected("invalid commit ("+what+")", s.make("a", 2, with), invalid)
	}
	s.must(s.make("a", 2, withFiles(s.put("f", u))))
	s.verifyDurable()
}

func manyUses() (list []storage.Use) {
	for i := range storage.MaxUses + 1 {
		list = append(list, storage.Use{Module: id.Object(fmt.Sprintf("lib_%03d", i)), Version: 1})
	}
	return list
}

// checkConcurrent reads while another goroutine commits. Each commit writes its sequence number to two keys, a file and
// a log entry. A read must see every commit acknowledged before the read started, and must never see a partial commit.
func checkConcurrent(s *subject) {
	var acked atomic.Uint64
	read := func() error { return s.readOnce(acked.Load()) }
	commit := func(n uint64) {
		s.must(s.make("a", n, withState(s.set("m", fmt.Sprint(n)), s.set("n", fmt.Sprint(n))),
			withFiles(s.put("f", s.upload(fileOf(n))))), s.make("b", n))
		acked.Store(n)
	}
	commit(1)
	if err := plugintest.Concurrently(func() {
		for n := uint64(2); n <= 100; n++ {
			commit(n)
			if n%20 == 0 { // guarantee some reads regardless of scheduling
				if err := read(); err != nil {
					s.Fatalf("%v", err)
				}
			}
		}
	}, read); err != nil {
		s.Errorf("%v", err)
	}
}

// fileOf returns file content that repeats n, so that any part of the content identifies the file.
func fileOf(n uint64) string { return strings.Repeat(fmt.Sprintf("%08d", n), 10<<10) }

// readOnce reads object "a" and checks that it is consistent and at least as new as the last acknowledged commit (acked).
func (s *subject) readOnce(acked uint64) error {
	o, err1 := s.Load(s.ctx, "a")
	p, err2 := s.Logs(s.ctx, storage.LogsQuery{Object: "a", Limit: 3})
	f, r, err3 := s.ReadFile(s.ctx, "a", "f", 0)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	b, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return err
	}
	want, log := fmt.Sprint(o.Sequence), sequences(p.Entries)
	slices.Reverse(log)
	switch {
	case o.Sequence < acked:
		return fmt.Errorf("Load returned sequence %d after %d was acknowledged", o.Sequence, acked)
	case len(o.State) != 2 || string(o.State[0].Value) != want || string(o.State[1].Value) != want:
		return fmt.Errorf("Load returned sequence %d with state %v, which is a partial commit", o.Sequence, o.State)
	case len(log) == 0 || log[len(log)-1] < acked:
		return fmt.Errorf("Logs returned entries %v after entry %d was acknowledged", log, acked)
	case !slices.Equal(log, span(log[0], log[len(log)-1])):
		return fmt.Errorf("Logs returned entries %v, which have a gap or a duplicate", log)
	case storage.Hash(b) != f.Hash || string(b[:8]) < fmt.Sprintf("%08d", acked):
		return fmt.Errorf("ReadFile returned stale content or the wrong hash: got %.8s after %d was acknowledged", b, acked)
	}
	return nil
}

// checkOwnership modifies the slices passed to and returned by the store, and checks that the store is unaffected.
func checkOwnership(s *subject) {
	c := s.make("a", 1, withVersion(1, "return 1"))
	s.must(c)
	s.model = model{"a": {s.make("a", 1, withVersion(1, "return 1"))}}
	s.model["a"][0].State[0].Stamp = c.State[0].Stamp
	mutate := func(o whole) {
		for _, b := range [][]byte{o.State[0].Value, o.Log[0].Fields, o.Versions[0].Text} {
			for i := range b {
				b[i] = '!'
			}
		}
		o.State[0].Key, o.Log[0].Message = "modified", "modified"
	}
	mutate(whole{
		Object:   storage.Object{State: slices.Clone(c.State)},
		Log:      slices.Clone(c.Entries),
		Versions: []storage.Version{*c.Version},
	})
	for range 3 {
		s.verify("after the caller modified its arguments and results")
		mutate(s.whole("a", 9))
		clear(s.state(storage.StateQuery{Object: "a", Limit: 1}).Items[0].Value)
		s.allObjects(storage.ObjectsQuery{Limit: 9})[0].Object = "modified"
	}
}
