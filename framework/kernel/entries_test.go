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

// An object may come with entries that have ids of this boot. None is given again, and
// a number that somebody wrote by hand does not stop the station from logging.
func TestEntryIDsOfOthers(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	boot, err := s.disk.Boot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for object, sequence := range map[id.Object]uint64{"imported": 500, "edited": math.MaxUint64} {
		c := storage.Commit{Object: object, Incarnation: 1, Sequence: 1, Stamp: hlc.Stamp{Time: 1, Station: "s1"}, Entries: []storage.Entry{{
			ID: id.Entry{Station: "s1", Boot: boot.Number, Sequence: sequence}, Level: storage.Info, Message: "old",
		}}}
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
		t.Errorf("the new entries have the numbers %v, want %v", numbers, want)
	}
}
