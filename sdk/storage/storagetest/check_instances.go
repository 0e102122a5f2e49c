package storagetest

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

func withAbsent(c *storage.Commit) { c.Absent = true }

// withRemove turns a commit into one that removes its object.
func withRemove(c *storage.Commit) {
	c.Remove, c.State, c.Entries, c.Version = true, nil, nil, nil
}

// allDue returns the objects in the model's name space that match q, reading them in pages of q.Limit.
func (s *subject) allDue(q storage.DueQuery) []storage.ObjectInfo {
	s.Helper()
	list := pages(s, q.Limit, func(last *storage.ObjectInfo) ([]storage.ObjectInfo, error) {
		if last != nil {
			q.AfterDue, q.After = last.Due, last.Object
		}
		return s.Due(s.ctx, q)
	})
	return slices.DeleteFunc(list, func(o storage.ObjectInfo) bool { return !strings.HasPrefix(string(o.Object), s.prefix) })
}

func (s *subject) instances(script id.Object) int64 {
	s.Helper()
	n, err := s.Instances(s.ctx, script)
	if err != nil {
		s.Fatalf("Instances %s: %v", script, err)
	}
	return n
}

// verifyIndexes checks that Due and Instances agree with the list of all objects, which is sorted by ID.
func (s *subject) verifyIndexes(when string, objects []storage.ObjectInfo) {
	s.Helper()
	var due []storage.ObjectInfo
	counts := map[id.Object]int64{}
	for _, o := range objects {
		if o.Due != 0 {
			due = append(due, o)
		}
		n := counts[o.Object.Script()]
		if o.Object.IsInstance() && !o.Absent {
			n++
		}
		counts[o.Object.Script()] = n
	}
	slices.SortStableFunc(due, func(a, b storage.ObjectInfo) int { return cmp.Compare(a.Due, b.Due) })
	s.equal("due objects "+when, s.allDue(storage.DueQuery{Until: math.MaxUint64, Limit: 3}), due)
	for script, want := range counts {
		s.equal(fmt.Sprintf("number of instances of %s %s", script, when), s.instances(script), want)
	}
}

func idsOf(list []storage.ObjectInfo) (ids []id.Object) {
	for _, o := range list {
		ids = append(ids, o.Object)
	}
	return ids
}

// checkDueIndex checks the order and the bounds of Storage.Due.
func checkDueIndex(s *subject) {
	s.must(s.make("c", 1, withDue(255)), s.make("b:1", 1, withDue(255)), s.make("b", 1, withDue(255)), s.make("a", 1, withDue(256)),
		s.make("idle", 1), s.make("last", 1, withDue(math.MaxUint64)))
	s.verifyDurable()
	for _, c := range []struct {
		query storage.DueQuery
		want  []id.Object
	}{
		{storage.DueQuery{}, nil},
		{storage.DueQuery{Until: 254}, nil},
		{storage.DueQuery{Until: 255}, []id.Object{"b", "b:1", "c"}},
		{storage.DueQuery{Until: 256, AfterDue: 255, After: "b:0"}, []id.Object{"b:1", "c", "a"}},
		{storage.DueQuery{Until: 255, AfterDue: 256}, nil},
	} {
		c.query.Limit = 1
		s.equal(fmt.Sprintf("Due %+v", c.query), idsOf(s.allDue(c.query)), c.want)
	}
	for _, limit := range []int{0, storage.MaxPage + 1} {
		_, err := s.Due(s.ctx, storage.DueQuery{Limit: limit})
		s.kind(fmt.Sprint("Due with limit ", limit), err, invalid)
	}
	s.must(s.make("c", 2, withDue(9)), s.make("c", 3, withDue(300)), s.make("b", 2), s.make("b:1", 2, withRemove, withDue(7)))
	s.verifyDurable()
	s.imported("copy", s.export("a"), model{"copy": s.model["a"]})
	s.equal("held objects", idsOf(s.allDue(storage.DueQuery{Until: storage.Held, Limit: 9})), []id.Object{"copy"})
}

// checkInstances checks that IDs with a colon work, and that commits and imports maintain each script's number of instances.
func checkInstances(s *subject) {
	long := id.Object("cart:" + strings.Repeat("x", id.MaxLength-len("cart:")))
	u, err := s.WriteFile(s.ctx, long, strings.NewReader("content"))
	if err != nil {
		s.Fatalf("WriteFile: %v", err)
	}
	s.must(s.make("cart", 1), s.make("cart:1", 1), s.make("cart:2", 1, withAbsent), s.make(long, 1, withFiles(s.put("f", u))),
		s.make("cart.x:1", 1), s.make("cart_x", 1), s.make("carts:1", 1))
	s.verifyDurable()
	s.equal("instances of an unknown script", s.instances("car"), int64(0))
	for _, after := range []id.Object{"cart:~", "cart:\xff", "cart;", long + "x"} {
		s.equal(fmt.Sprintf("objects after %q", after), idsOf(s.allObjects(storage.ObjectsQuery{After: after, Limit: 9})),
			[]id.Object{"cart_x", "carts:1"})
	}
	s.must(s.make("cart:1", 2, withAbsent, withDue(soon)), s.make("cart:2", 2), s.make("cart:2", 3, withIncarnation(2)),
		s.make("cart:3", 1, withAbsent), s.make("cart:3", 2, withRemove), s.make("carts:1", 2, withRemove))
	s.verifyDurable()
	s.equal("instances after removing the last one", s.instances("carts"), int64(0))
	s.imported("cart:copy", s.export("cart:1"), model{"cart:copy": s.model["cart:1"]})
	s.equal("instances after an import", s.instances("cart"), int64(3))
	s.reopen()
	s.equal("instances after an import and reopening", s.instances("cart"), int64(3))

	c := s.make("cart", 2, withVersion(1, "x"))
	c.Version.Uses[0].Module = "lib_dates:1"
	s.rejected("version that uses an instance as a module", c, invalid)
}

// verifyRemoved checks that object "a" looks as if it never had a commit.
func (s *subject) verifyRemoved(when string) {
	s.Helper()
	s.equal("removed object "+when, s.whole("a", 9), s.model.whole("a", s.boot().Number))
	_, err := s.Export(s.ctx, "a")
	s.kind("Export of a removed object "+when, err, notFound)
	sizes, err := s.Sizes(s.ctx, []id.Object{"a"})
	if err != nil || sizes[0] != 0 {
		s.Errorf("Sizes of a removed object %s = %v, %v; want 0", when, sizes, err)
	}
	s.verify(when)
}

// checkRemove checks that a removed object leaves nothing behind, and that its ID can be used again.
func checkRemove(s *subject) {
	full := func() storage.Commit {
		return s.make("a", 1, withIncarnation(3), withPosition(9), withVersion(5, "old"), withDue(soon), withTimelines("x"),
			withState(s.set("old", "1")), withEntries(entry(s.boot().Number, 7)), withFiles(s.put("old", s.upload("old"))))
	}
	removal := func(sequence uint64) storage.Commit {
		return s.make("a", sequence, withIncarnation(3), withPosition(9), withRemove)
	}
	s.must(full(), s.make("b", 1))
	s.reopen()
	for what, with := range map[string]func(*storage.Commit){
		"a key": withState(s.unset("old")), "an entry": withEntries(entry(1, 1)),
		"a version": withVersion(6, "x"), "a file": withFiles(s.remove("old")),
	} {
		c := removal(2)
		with(&c)
		s.rejected("removal with "+what, c, invalid)
	}
	s.rejected("removal with the wrong sequence number", removal(3), outOfSequence)
	s.rejected("removal from an earlier incarnation", s.make("a", 2, withRemove), fenced)
	last := removal(2)
	s.must(last)
	s.verifyRemoved("after the removal")
	s.rejected("commit that continues a removed object", s.make("a", 3, withIncarnation(3), withPosition(9)), outOfSequence)
	for range 2 {
		s.reopen()
		s.verifyRemoved("after reopening")
		if high := s.boot().High; high < last.Stamp.Time {
			s.Errorf("Boot reports High = %d after a removal, want at least %d", high, last.Stamp.Time)
		}
	}
	s.must(s.make("a", 1, withRemove), full(), removal(2))
	s.verifyRemoved("after a batch that creates and removes it")
	s.must(full())
	s.verifyDurable()
	s.must(removal(2), s.make("a", 1, withIncarnation(3), withVersion(1, "new"))) // the same incarnation and sequence number as before
	s.verifyDurable()
	s.must(removal(2))
	s.must(s.make("a", 1))
	s.verifyDurable()
}

// checkRemoveWithStreams checks the effect of a removal on readers, uploads, exports and imports.
func checkRemoveWithStreams(s *subject) {
	s.must(s.make("a", 1, withFiles(s.put("f", s.upload("old")))), s.make("a", 2))
	s.reopen()
	archive, before := s.export("a"), model{"a": s.model["a"]}
	_, reader, readErr := s.ReadFile(s.ctx, "a", "f", 0)
	export, err := s.Export(s.ctx, "a")
	if err != nil {
		s.Fatalf("Export: %v", err)
	}
	defer func() { _ = export.Close() }()
	staged := s.upload("new")
	tail := storage.LogsQuery{Object: "a", Oldest: true, Limit: 1, WithCursors: true}
	tail.Cursor = s.logs(tail).Cursors[0]
	s.must(s.make("a", 3, withRemove))
	s.must(s.make("a", 1, withFiles(s.put("f", staged))))
	if page, err := s.Logs(s.ctx, tail); err == nil {
		s.equal("entries after a cursor from before the removal", len(page.Entries), 1)
	} else {
		s.kind("Logs with a cursor from before the removal", err, invalid)
	}
	s.verify("after using an upload that was staged before the removal")
	s.equal("file opened before the removal", s.read("ReadFile", reader, readErr), "old")
	if content, err := io.ReadAll(export); err == nil {
		s.newStore().imported("a", string(content), before)
	} else {
		s.kind("export of a removed object", err, unavailable)
	}
	s.must(s.make("a", 2, withRemove))
	s.imported("a", archive, before)
	s.reopen()
	s.equal("file imported after a removal", s.content("f", 0), "old")
}
