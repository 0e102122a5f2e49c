package storagetest

import (
	"fmt"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// soon is the due time that the suite uses.
var soon = uint64(startTime.UnixMicro())

// checkDue checks that an object's due time is that of its last commit, across incarnations and restarts. An imported
// object's due time is storage.Held until its first commit.
func checkDue(s *subject) {
	s.must(s.make("a", 1, withDue(soon)), s.make("b", 1), s.make("idle", 1, withDue(soon+1)))
	s.verifyDurable()
	s.must(s.make("a", 2, withDue(soon+2), withState(), withEntries()),
		s.make("b", 2, withDue(soon)), s.make("b", 3)) // only Due changes in "a"
	s.verifyDurable()
	s.must(s.make("a", 3), s.make("b", 4, withIncarnation(2), withDue(soon)))
	s.verifyDurable()
	s.must(s.make("a", 4, withDue(soon)), s.make("b", 5, withIncarnation(3)))
	s.verifyDurable()

	other, archive := s.newStore(), s.export("a")
	for _, due := range []uint64{0, soon} {
		name := id.Object(fmt.Sprint("copy-", due))
		other.imported(name, archive, model{name: s.model["a"]})
		other.reopen()
		other.verifyHeld(name, s.make(name, 5, withDue(due)))
	}
}

// verifyHeld checks that an imported object's due time is storage.Held until the object's first commit sets a new due time.
func (s *subject) verifyHeld(name id.Object, first storage.Commit) {
	s.Helper()
	due := func(when string, want uint64) {
		s.Helper()
		s.equal("Load: Due field of an imported object "+when, s.load(name).Due, want)
		listed := s.allObjects(storage.ObjectsQuery{Prefix: string(name), Limit: 9})
		s.equal("Objects: Due field of an imported object "+when, listed[0].Due, want)
	}
	due("before its first commit", storage.Held)
	if err := s.commit(first)[0]; err != nil {
		s.Fatalf("first commit after an import: %v", err)
	}
	due("after its first commit", first.Due)
	s.reopen()
	due("after reopening", first.Due)
}
