package kernel_test

import (
	"math"
	"slices"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// TestImportedEntryIDs checks that existing entry IDs with the current boot number are not reused, and that a hand-edited
// sequence number does not stop the station from logging.
func TestImportedEntryIDs(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	boot, err := s.disk.Boot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for object, sequence := range map[id.Object]uint64{"imported": 500, "edited": math.MaxUint64} {
		old := storage.Entry{ID: id.Entry{Station: "s1", Boot: boot.Number, Sequence: sequence}, Level: storage.Info, Message: "old"}
		stamp := hlc.Stamp{Time: 1, Station: "s1"}
		c := storage.Commit{Object: object, Incarnation: 1, Sequence: 1, Stamp: stamp, Entries: []storage.Entry{old}}
		if err := s.disk.Storage.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
			t.Fatal(err)
		}
	}
	var numbers []uint64
	for _, object := range []id.Object{"imported", "edited", "new"} {
		s.put(t, object, counter)
		s.mustCount(t, object, "GET")
		log := s.logs(t, object)
		numbers = append(numbers, log[len(log)-1].ID.Sequence)
	}
	if want := []uint64{501, 502, 503}; !slices.Equal(numbers, want) {
		t.Errorf("sequence numbers = %v, want %v", numbers, want)
	}
}
