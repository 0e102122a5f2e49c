// Package storagetest provides the conformance suite for storage plugins. No part of the suite is optional. The package
// also provides Memory, an in-memory store (package kv on top of package memdb) for tests that need to delay, fail or
// crash storage.
//
// A storage plugin's test needs one line for each way of opening the plugin:
//
//	storagetest.Run(t, func(t *testing.T) storage.Storage { return New(…) })
//
// The suite treats a store as a black box that can be closed and reopened. The suite cannot simulate a power failure, so
// each plugin needs its own tests for that case.
package storagetest

import (
	"context"
	"flag"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/internal/plugintest"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// Maker returns an unconfigured store. The suite configures and closes one store, and then configures a second store with the
// same DataDir. The second store must contain everything that the first store acknowledged. If the stores are shared (see
// storage.Leaser), the suite also opens both at the same time.
type Maker func(t *testing.T) storage.Storage

// Run runs the suite with one subtest per check, each in a new data folder. The -rapid.checks flag sets the number of
// property test runs; the default is 15.
func Run(t *testing.T, fresh Maker) {
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "rapid.checks" })
	if !given {
		if err := flag.Set("rapid.checks", "15"); err != nil {
			t.Fatal(err)
		}
	}
	all := checks
	if fresh(t).Info().Shared {
		all = slices.Concat(checks, leaseChecks)
	}
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			c.run(newSubject(t, t, fresh))
		})
	}
	if t.Failed() { // the property test would report the same failures less clearly
		t.Log("Skipping the randomized Property test until the other tests pass.")
		return
	}
	t.Run("Property", func(t *testing.T) { property(newSubject(t, t, fresh)) })
}

// check tests one requirement of the storage contract.
type check struct {
	name string
	run  func(s *subject)
}

var checks = []check{
	{"Plugin", checkPlugin},
	{"Boots", checkBoots},
	{"UnknownObject", checkUnknown},
	{"RoundTrip", checkRoundTrip},
	{"Large", checkLarge},
	{"Sequences", checkSequences},
	{"Incarnations", checkIncarnations},
	{"Tombstones", checkTombstones},
	{"TombstoneExpiry", checkTombstoneExpiry},
	{"Timelines", checkTimelines},
	{"Due", checkDue},
	{"DueIndex", checkDueIndex},
	{"Instances", checkInstances},
	{"Remove", checkRemove},
	{"RemoveWithStreams", checkRemoveWithStreams},
	{"InvalidCommits", checkInvalid},
	{"ConcurrentReads", checkConcurrent},
	{"CallerOwnsSlices", checkOwnership},
	{"Lists", checkLists},
	{"Sizes", checkSizes},
	{"Losses", checkLosses},
	{"StateWhileCommitting", checkStateWhileCommitting},
	{"LogQueries", checkLogQueries},
	{"LogWhileAppending", checkLogWhileAppending},
	{"BadQueries", checkBadQueries},
	{"Uploads", checkUploads},
	{"OpenReaders", checkOpenReaders},
	{"ReaderErrors", checkReaderError},
	{"Import", checkImport},
	{"ImportOverDeleted", checkImportOverDeleted},
	{"Closed", checkClosed},
}

// testStation is the station ID of every data folder in the suite.
const testStation id.Station = "st-1"

// subject is a store under test, with the state that the checks need.
type subject struct {
	plugintest.Reporter
	storage.Storage // the open store

	t       *testing.T
	ctx     context.Context
	fresh   Maker
	config  plugin.Config
	tick    uint64        // the number of stamps issued
	model   model         // the expected contents
	prefix  string        // the name prefix of all objects in the model
	timeout time.Duration // the timeout for expected events; generous to allow for busy machines
}

func newSubject(t *testing.T, v plugintest.Reporter, fresh Maker) *subject {
	s := &subject{
		Reporter: v, t: t, ctx: t.Context(), fresh: fresh, model: model{}, timeout: time.Minute,
		config: plugin.Config{Station: testStation, DataDir: t.TempDir()},
	}
	s.open()
	return s
}

// open configures a fresh store, which is closed when the test ends.
func (s *subject) open() {
	s.t.Helper()
	s.Storage = configured(s.t, s.fresh(s.t), s.config)
}

func configured(t *testing.T, s storage.Storage, c plugin.Config) storage.Storage {
	t.Helper()
	if err := s.Configure(t.Context(), c); err != nil {
		t.Fatalf("Configure: %v", err)
	}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	activate(t, s)
	return s
}

// reopen closes the store and opens a new one in the same folder.
func (s *subject) reopen() {
	s.Helper()
	if err := s.Close(s.ctx); err != nil {
		s.Fatalf("Close: %v", err)
	}
	s.open()
}

// checkPlugin checks the behavior common to all plugins.
func checkPlugin(s *subject) {
	if h := s.Health(s.ctx); !h.OK {
		s.Errorf("Health() = %+v after Configure, want OK", h)
	}
	c := s.config
	c.DataDir = s.t.TempDir()
	plugintest.Check(s.ctx, s, plugin.Storage, func() plugin.Plugin { return s.fresh(s.t) }, c, s.Storage, func() {
		for i := range uint64(3) {
			s.must(s.make("a", i+1))
		}
	})
}

// checkBoots checks that the boot number increases and exceeds the boot number in every committed or imported log entry, and that the
// highest stamp increases too.
func checkBoots(s *subject) {
	first := s.boot().Number
	if first == 0 {
		s.Errorf("the first boot number is 0, want at least 1")
	}
	c := s.make("a", 1, withEntries(entry(first, 3), entry(first, 2), entry(40, 91)), withFiles(s.put("f", s.upload(""))))
	c.Entries = append(c.Entries, storage.Entry{
		ID: id.Entry{Station: "elsewhere", Boot: first, Sequence: 90}, Time: startTime, Level: storage.Info,
	})
	c.State[0].Stamp.Time += 7 << 16 // a change from another station, stamped later than the commit
	high := c.State[0].Stamp.Time
	s.must(c, s.make("a", 2, withIncarnation(2), withEntries())) // the new incarnation must not reuse entry IDs
	s.verify("after committing entries from several boots")
	late := s.make("a", 3, withIncarnation(2), withEntries(entry(first, 9), entry(50, 1)), withFiles(s.put("f", s.upload(""))))
	late.Files[0].Stamp.Time = high + 1
	s.must(late)
	other := s.newStore()
	other.imported("b", s.export("a"), model{"b": s.model["a"]})
	if o := other.load("b"); o.Boot == first && o.Entries < 9 {
		s.Errorf("Load reports Entries = %d in boot %d, want at least 9 so that imported entry IDs are not reused", o.Entries, o.Boot)
	}
	for _, s := range []*subject{s, other} {
		for last := uint64(50); last < 53; last++ {
			s.reopen()
			if b := s.boot(); b.Number <= last || b.High <= high {
				s.Errorf("Boot = %+v, want Number > %d and High > %d", b, last, high)
			}
		}
	}
	s.verifyDurable()
}

func checkClosed(s *subject) {
	s.must(s.make("a", 1))
	if err := s.Close(s.ctx); err != nil {
		s.Fatalf("Close: %v", err)
	}
	results := s.Commit(s.ctx, []storage.Commit{s.make("a", 2), s.make("b", 1)})
	_, boot := s.Boot(s.ctx)
	_, load := s.Load(s.ctx, "a")
	_, state := s.State(s.ctx, storage.StateQuery{Object: "a", Limit: 1})
	_, logs := s.Logs(s.ctx, storage.LogsQuery{Object: "a", Limit: 1})
	_, objects := s.Objects(s.ctx, storage.ObjectsQuery{Limit: 1})
	_, due := s.Due(s.ctx, storage.DueQuery{Limit: 1})
	_, instances := s.Instances(s.ctx, "a")
	_, sizes := s.Sizes(s.ctx, []id.Object{"a"})
	_, export := s.Export(s.ctx, "a")
	_, imported := s.Import(s.ctx, "b", strings.NewReader(""))
	_, versions := s.Versions(s.ctx, storage.VersionsQuery{Object: "a", Limit: 1})
	_, version := s.Version(s.ctx, "a", 1)
	_, write := s.WriteFile(s.ctx, "a", strings.NewReader("x"))
	_, _, upload := s.ReadUpload(s.ctx, "a", "1-1")
	_, files := s.Files(s.ctx, storage.FilesQuery{Object: "a", Limit: 1})
	_, _, file := s.ReadFile(s.ctx, "a", "f", 0)
	for what, err := range map[string]error{
		"Commit": results[0], "second commit in a batch": results[1], "Boot": boot, "Load": load,
		"State": state, "Logs": logs, "Objects": objects, "Sizes": sizes, "Due": due, "Instances": instances,
		"Export": export, "Import": imported, "Versions": versions, "Version": version, "WriteFile": write, "ReadUpload": upload,
		"DropUpload": s.DropUpload(s.ctx, "a", "1-1"), "Files": files, "ReadFile": file,
	} {
		s.kind(what+" after Close", err, unavailable)
	}
	s.open()
	s.verify("after closing and reopening")
}
