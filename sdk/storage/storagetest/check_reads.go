package storagetest

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

func checkUnknown(s *subject) {
	s.equal("reading an unknown object", s.whole("missing", 10), s.model.whole("missing", s.boot().Number))
	_, err := s.Version(s.ctx, "missing", 1)
	s.kind("Version called on an unknown object", err, notFound)
	_, err = s.Export(s.ctx, "missing")
	s.kind("Export of an unknown object", err, notFound)
	_, _, err = s.ReadFile(s.ctx, "missing", "f", 0)
	s.kind("ReadFile called on an unknown object", err, notFound)
	s.equal("Objects called on an empty store", s.allObjects(storage.ObjectsQuery{Limit: 10}), []storage.ObjectInfo(nil))
}

// checkLists checks that objects, keys and files are listed in byte order, for any prefix and from any starting point,
// whether or not an item exists at that point.
func checkLists(s *subject) {
	names := []string{"b", "a", "a.b", "a-b", "a_b", "ab", "a0", "zz", "chat", "chat.1", "chat.10", "chat.2"}
	for i, n := range names {
		s.must(s.make(id.Object(n), 1))
		if i == 5 {
			s.reopen()
			s.allObjects(storage.ObjectsQuery{Limit: 3}) // list now, so that more objects are added after a listing
		}
	}
	var state []storage.StateChange
	for _, k := range awkward {
		state = append(state, s.set(k, "1"))
	}
	var files []storage.FileChange
	for _, n := range awkwardNames {
		files = append(files, s.put(n, s.upload("")))
	}
	s.must(s.make("a", 2, withState(append(state, s.set("gone", "1"), s.unset("never"))...), withFiles(append(files, s.remove("gone"))...)),
		s.make("a", 3, withState(s.unset("gone"))))
	lists := []struct {
		what  string
		names []string
		list  func(prefix, after string, limit int) []string
	}{
		{"Objects", names, func(prefix, after string, limit int) (got []string) {
			for _, o := range s.allObjects(storage.ObjectsQuery{Prefix: prefix, After: id.Object(after), Limit: limit}) {
				got = append(got, string(o.Object))
			}
			return got
		}},
		{"State", append([]string{"n"}, awkward...), func(prefix, after string, limit int) []string {
			return keysOf(s.allState(storage.StateQuery{Object: "a", Prefix: prefix, After: after, Limit: limit}))
		}},
		{"Files", awkwardNames, func(prefix, after string, limit int) (got []string) {
			for _, f := range s.allFiles(storage.FilesQuery{Object: "a", Prefix: prefix, After: after, Limit: limit}) {
				got = append(got, f.Name)
			}
			return got
		}},
	}
	for range 2 {
		for _, l := range lists {
			names := slices.Sorted(slices.Values(l.names))
			for i, prefix := range []string{"", "a", "chat.", "%", "\t", "\xe6", "\xff", "nothing", strings.Repeat("p", 2000)} {
				for _, after := range slices.Concat(
					[]string{"", "\xff", strings.Repeat("p", 2000), names[i] + "!"},
					names[i:min(i+4, len(names))],
				) {
					want := slices.DeleteFunc(slices.Clone(names),
						func(n string) bool { return n <= after || !strings.HasPrefix(n, prefix) })
					for _, limit := range []int{1, 5} {
						s.equal(fmt.Sprintf("%s with prefix %.9q after %.9q", l.what, prefix, after), l.list(prefix, after, limit), want)
					}
				}
			}
		}
		s.reopen()
	}
}

func keysOf(list []storage.StateChange) (keys []string) {
	for _, c := range list {
		keys = append(keys, c.Key)
	}
	return keys
}

// checkStateWhileCommitting pages through the state while keys near the cursor are added and deleted. Each remaining
// key must appear exactly once.
func checkStateWhileCommitting(s *subject) {
	var stay []string
	var state []storage.StateChange
	for i := range 60 {
		stay = append(stay, fmt.Sprintf("k%02d", i))
		state = append(state, s.set(stay[i], "1"))
	}
	s.must(s.make("a", 1, withState(state...)))
	var seen []string
	q := storage.StateQuery{Object: "a", Limit: 4}
	for i := 0; i == 0 || q.After != ""; i++ {
		p := s.state(q)
		for _, k := range keysOf(p.Items) {
			if len(k) == 3 {
				seen = append(seen, k)
			}
		}
		q.After = p.Next
		at := 4 * min(i, 14)
		s.must(s.make("a", uint64(2*i+2),
			withState(s.set(stay[at]+"x", "1"), s.set(stay[(at+31)%60]+"y", "1"), s.set(stay[0]+fmt.Sprint(i), "1"))),
			s.make("a", uint64(2*i+3), withState(s.unset(stay[at]+"x"))))
		if i == 5 {
			s.reopen()
		}
	}
	s.equal("keys that existed throughout paging", seen, stay)
}

// sequences returns the sequence numbers of the entries.
func sequences(list []storage.Entry) (n []uint64) {
	for _, e := range list {
		n = append(n, e.ID.Sequence)
	}
	return n
}

// span returns the numbers from a to b, inclusive.
func span(a, b uint64) (list []uint64) {
	for ; a <= b; a++ {
		list = append(list, a)
	}
	return list
}

func second(n int) time.Time { return startTime.Add(time.Duration(n) * time.Second) }

// checkLogQueries filters entries by time, text, field and level. Entries 3 and 6 arrive late, so time filters use the
// time of the newest entry before them.
func checkLogQueries(s *subject) {
	var log []storage.Entry
	for i, e := range []struct {
		second          int
		message, fields string
	}{
		{10, "Grüße an ALLE\tund \xff", ""},
		{20, "login", `{"user":"Zoë \"Q\"","tries":3,"name":"x"}`},
		{5, "", `{"deep": {"a": [1, "Zoë"]}, "ok": true}`},
		{20, "trUe \xfe", `{"user":"ann","n":42,"f":4.20}`},
		{30, "plain", `{"u":"Ω\n","list":[1, {"x" : "y z"}],"empty":"","source_version":33}`},
		{15, "", `{ "user" : "Ann", "n" : "42", "none": null, "\u0061\tb": false }`},
		{40, "", `{"user":{},"n":420}`},
	} {
		log = append(log, entry(1, uint64(i+1)))
		log[i].Time, log[i].Message, log[i].Fields = second(e.second), e.message, []byte(e.fields)
	}
	s.must(s.make("a", 1, withEntries(log[:4]...)), s.make("a", 2, withEntries(log[4:]...)), s.make("quiet", 1, withEntries()))
	type query = storage.LogsQuery
	field := func(list ...string) (q query) {
		for i := 0; i < len(list); i += 2 {
			q.Fields = append(q.Fields, storage.FieldFilter{Name: list[i], Value: list[i+1]})
		}
		return q
	}
	for range 2 {
		for _, c := range []struct {
			query query
			want  []uint64
		}{
			{query{}, span(1, 7)},
			{query{Since: second(10)}, span(1, 7)},
			{query{Since: second(10).Add(time.Microsecond)}, span(2, 7)},
			{query{Since: second(20).Add(999)}, span(2, 7)}, // fractions of a microsecond are truncated
			{query{Since: second(20).Add(time.Microsecond)}, span(5, 7)},
			{query{Since: second(41)}, nil},
			{query{Until: second(10)}, nil},
			{query{Until: second(10).Add(time.Microsecond)}, span(1, 1)},
			{query{Until: second(21)}, span(1, 4)},
			{query{Since: second(20), Until: second(30)}, span(2, 4)},
			{query{Since: second(30), Until: second(31)}, span(5, 6)},
			{query{Since: second(30), Until: second(30)}, nil},
			{query{Since: second(15), Until: second(16)}, nil},
			{query{Since: second(11), Until: second(40), Levels: []storage.Level{log[3].Level, log[4].Level}}, span(4, 5)},
			{query{Text: "grüsse"}, nil}, {query{Text: "GRÜ"}, []uint64{1}}, {query{Text: "alle\tUND"}, []uint64{1}},
			{query{Text: "\xff"}, []uint64{1}}, {query{Text: "\xfe"}, []uint64{4}}, {query{Text: "\uFFFD"}, nil},
			{query{Text: "zoË"}, []uint64{2, 3}}, {query{Text: `zoë "q"`}, []uint64{2}}, {query{Text: "3"}, []uint64{2}},
			{query{Text: `{"a":[1,"zoë"]}`}, []uint64{3}}, {query{Text: `{"a": [1`}, nil}, {query{Text: "TRUE"}, []uint64{3, 4}},
			{query{Text: "null"}, []uint64{6}}, {query{Text: "deep"}, nil}, {query{Text: "ω\n"}, []uint64{5}},
			{query{Text: strings.Repeat("x", storage.MaxText), Fields: make([]storage.FieldFilter, storage.MaxFields)}, nil},
			{field("user", "ann"), []uint64{4}}, {field("user", "{}"), []uint64{7}}, {field("n", "42"), []uint64{4, 6}},
			{field("n", "42", "user", "Ann"), []uint64{6}}, {field("n", "42", "user", "bob"), nil},
			{field("f", "4.20"), []uint64{4}}, {field("f", "4.2"), nil},
			{field("none", "null"), []uint64{6}}, {field("a\tb", "false"), []uint64{6}}, {field("list", `[1,{"x":"y z"}]`), []uint64{5}},
			{field("empty", ""), []uint64{5}}, {field("missing", ""), nil}, {field(storage.VersionField, "33"), []uint64{5}},
		} {
			back := slices.Clone(c.want)
			slices.Reverse(back)
			for _, limit := range []int{1, 2, 1000} {
				q := c.query
				q.Object, q.Limit, q.WithCursors = "a", limit, true
				s.equal(fmt.Sprintf("newest first: %+v", q), sequences(s.allLogs(q)), back)
				s.verifyCursors(q, 7)
				q.Oldest = true
				s.equal(fmt.Sprintf("oldest first: %+v", q), sequences(s.allLogs(q)), c.want)
				s.verifyCursors(q, 7)
			}
		}
		s.equal("time range in an empty log",
			s.allLogs(query{Object: "quiet", Since: second(1), Until: second(2), Limit: 1}), []storage.Entry(nil))
		s.reopen()
	}
}

// verifyCursors checks that each cursor in a page resumes at the following entry. The log must hold entries 1 through last.
func (s *subject) verifyCursors(q storage.LogsQuery, last uint64) {
	s.Helper()
	p := s.logs(q)
	for i, c := range p.Cursors {
		s.equal(fmt.Sprintf("entries after a cursor from %+v", q), s.entriesAfter(q.Object, c), span(p.Entries[i].ID.Sequence+1, last))
	}
}

// checkLogWhileAppending reads the log while entries are being appended and the store is being reopened. The check pages
// through a time range in both directions, and tails the log like a client whose connection sometimes drops.
func checkLogWhileAppending(s *subject) {
	n := uint64(0)
	add := func(at int) { // adds two entries; the second arrives late
		n += 2
		early, late := entry(1, n-1), entry(1, n)
		early.Time, late.Time = second(at), second(at-9)
		s.must(s.make("a", n/2+1, withEntries(early, late)))
	}
	s.must(s.make("a", 1, withEntries()))
	for at := range 20 {
		add(at + 1)
	}
	walks := []storage.LogsQuery{
		{Object: "a", Since: second(5), Until: second(25), Limit: 3, Oldest: true},
		{Object: "a", Since: second(5), Until: second(25), Limit: 3},
		{Object: "a", Limit: 4},
	}
	got := make([][]uint64, len(walks))
	var followed []uint64
	follower := ""
	for round := range 40 {
		for i, q := range walks {
			if round == 0 || q.Cursor != "" {
				p := s.logs(q)
				got[i] = append(got[i], sequences(p.Entries)...)
				walks[i].Cursor = p.Next
			}
		}
		p := s.logs(storage.LogsQuery{Object: "a", Oldest: true, Limit: 3, Cursor: follower, WithCursors: true})
		keep := min(1+round%3, len(p.Entries)) // the connection drops after these entries
		followed = append(followed, sequences(p.Entries[:keep])...)
		if keep > 0 {
			follower = p.Cursors[keep-1]
		}
		if round < 20 {
			add(21 + round)
		}
		if round%5 == 0 {
			s.reopen()
		}
	}
	for _, list := range got[1:] {
		slices.Reverse(list)
	}
	s.equal("time range, oldest first", got[0], span(9, 48))
	s.equal("time range, newest first", got[1], span(9, 40))
	s.equal("whole log, newest first", got[2], span(1, 40))
	s.equal("entries seen while tailing the log", append(followed, s.entriesAfter("a", follower)...), span(1, n))
}

// entriesAfter returns the sequence numbers that an oldest-first query finds after cursor.
func (s *subject) entriesAfter(name id.Object, cursor string) []uint64 {
	s.Helper()
	if cursor == "" {
		s.Fatalf("Logs returned an empty cursor for object %s", name)
	}
	return sequences(s.allLogs(storage.LogsQuery{Object: name, Oldest: true, Limit: 100, Cursor: cursor}))
}

// checkSizes checks that every kind of data counts toward an object's size, both immediately and after reopening.
func checkSizes(s *subject) {
	const large = 256 << 10
	random := make([]byte, large/2)                 // random, because a store may compress
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // never fails
	text := hex.EncodeToString(random)
	entries := make([]storage.Entry, 2*storage.MaxPage)
	for i := range entries {
		n := len(text) / len(entries)
		entries[i] = entry(1, uint64(i+1))
		entries[i].Message = text[i*n : (i+1)*n]
	}
	s.must(
		s.make("a", 1, withFiles(s.put("f", s.upload(text)))), s.make("log", 1, withEntries(entries...)), s.make("small", 1),
		s.make("state", 1, withState(s.set("k", `"`+text+`"`))), s.make("text", 1, withVersion(1, text)),
	)
	for range 2 {
		objects := []id.Object{"text", "missing", "small", "a", "state", "log"}
		sizes, err := s.Sizes(s.ctx, objects)
		if err != nil || len(sizes) != len(objects) {
			s.Fatalf("Sizes for %d objects = %d, %v; want one size per object", len(objects), sizes, err)
		}
		for i, o := range objects {
			minSize, maxSize := int64(large/2), int64(8*large)
			switch o {
			case "missing":
				minSize, maxSize = 0, 0
			case "small":
				minSize, maxSize = 1, large/4
			}
			if sizes[i] < minSize || sizes[i] > maxSize {
				s.Errorf("Sizes: object %q uses %d bytes, want %d to %d", o, sizes[i], minSize, maxSize)
			}
		}
		s.reopen()
	}
	_, err := s.Sizes(s.ctx, make([]id.Object, storage.MaxPage+1))
	s.kind("Sizes with more than MaxPage objects", err, invalid)
}

// checkBadQueries checks the errors for invalid queries, on both an existing and a missing object.
func checkBadQueries(s *subject) {
	for n := range uint64(5) {
		s.must(s.make("a", n+1, withFiles(s.put("f", s.upload("0123456789")))))
	}
	next := s.logs(storage.LogsQuery{Object: "a", Limit: 2}).Next
	for _, name := range []id.Object{"a", "missing"} {
		for _, limit := range []int{0, -1, storage.MaxPage + 1} {
			_, err := s.State(s.ctx, storage.StateQuery{Object: name, Limit: limit})
			s.kind(fmt.Sprintf("State with limit %d", limit), err, invalid)
			_, err = s.Logs(s.ctx, storage.LogsQuery{Object: name, Limit: limit})
			s.kind(fmt.Sprintf("Logs with limit %d", limit), err, invalid)
			_, err = s.Versions(s.ctx, storage.VersionsQuery{Object: name, Limit: limit})
			s.kind(fmt.Sprintf("Versions with limit %d", limit), err, invalid)
			_, err = s.Files(s.ctx, storage.FilesQuery{Object: name, Limit: limit})
			s.kind(fmt.Sprintf("Files with limit %d", limit), err, invalid)
			_, err = s.Objects(s.ctx, storage.ObjectsQuery{Prefix: string(name), Limit: limit})
			s.kind(fmt.Sprintf("Objects with limit %d", limit), err, invalid)
		}
		for _, q := range []storage.LogsQuery{
			{Cursor: "x"}, {Cursor: "-1"}, {Cursor: next + "0000000000"}, {Cursor: next, Oldest: true},
			{Levels: []storage.Level{"LOUD"}}, {Since: second(2), Until: second(1)},
			{Text: strings.Repeat("x", storage.MaxText+1)}, {Fields: make([]storage.FieldFilter, storage.MaxFields+1)},
		} {
			q.Object, q.Limit = name, 1
			_, err := s.Logs(s.ctx, q)
			s.kind(fmt.Sprintf("Logs %+v", q), err, invalid)
		}
		for _, file := range []string{"", ".", "..", "a/", "../x", "a\x00"} {
			_, _, err := s.ReadFile(s.ctx, name, file, 0)
			s.kind(fmt.Sprintf("ReadFile of %q", file), err, invalid)
		}
	}
	for from, rest := range map[int64]string{0: "0123456789", 1: "123456789", 9: "9", 10: ""} {
		s.equal(fmt.Sprintf("ReadFile from offset %d", from), s.content("f", from), rest)
	}
	for _, from := range []int64{-1, 11} {
		_, _, err := s.ReadFile(s.ctx, "a", "f", from)
		s.kind(fmt.Sprintf("ReadFile from offset %d", from), err, invalid)
	}
	for _, n := range []uint64{0, 1, 1 << 60} {
		_, err := s.Version(s.ctx, "a", n)
		s.kind(fmt.Sprintf("Version %d", n), err, notFound)
	}
}

// checkLosses checks that an intact store has no losses. The suite cannot damage a store, so a plugin must test the other case itself.
func checkLosses(s *subject) {
	s.must(s.make("a", 1, withState(s.set("k", "1"))))
	if list, err := s.Losses(s.ctx); len(list) > 0 || err != nil {
		s.Fatalf("Losses = %v, %v; want none", list, err)
	}
	for _, object := range []id.Object{"a", "missing", ""} {
		if n, err := s.AcceptLosses(s.ctx, object); n != 0 || err != nil {
			s.Fatalf("AcceptLosses(%q) = %d, %v; want 0", object, n, err)
		}
	}
}
