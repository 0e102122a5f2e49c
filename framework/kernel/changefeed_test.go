package kernel_test

import (
	"context"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

func feedChanges(f *changefeed.Feed, since uint64) string {
	var all []string
	for _, c := range f.Since(since, 100, 1<<20).Changes {
		text := string(c.Object) + " " + c.Name + string(c.Key.Value)
		if c.Entry != nil {
			text += c.Entry.Message
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// TestReplicatedChangesArePublished checks that the change feed includes another station's changes as soon as they are stored
// locally.
func TestReplicatedChangesArePublished(t *testing.T) {
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{
		Station: "s1", Limits: kernel.DefaultLimits(), StartEpoch: func(context.Context, id.Object) error { return nil },
	})
	f := s.Changes
	begin := f.Follow()
	stamp := hlc.Stamp{Time: 5, Station: "s2"}
	err := s.ApplyCommit(t.Context(), "a", lineage.CommitID{}, storage.Commit{
		Position: uint64(lineage.At(1, 2)), Stamp: stamp, Timelines: "1:1:2",
		State:   []storage.StateChange{{Key: "k", Value: []byte("1"), Stamp: stamp}},
		Entries: []storage.Entry{{ID: id.Entry{Station: "s2", Boot: 1, Sequence: 1}, Level: storage.Info, Message: "copied"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := feedChanges(f, begin); got != "a k1, a copied" {
		t.Errorf("got changes %q, want the key and the log entry", got)
	}
}
