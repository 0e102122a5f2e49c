package storagetsv

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// objectShape holds the number of keys of each kind.
type objectShape struct {
	data       int // lines of about 300 bytes
	history    int // lines of about 250 bytes
	tombstones int // among the history rows
}

// changes returns the keys in random order.
func (shape objectShape) changes() []storage.StateChange {
	random := rand.New(rand.NewPCG(1, 2))
	var list []storage.StateChange
	historyKey := func() string {
		return fmt.Sprintf("%s%016x%016x", skipHistory.Prefix, random.Uint64(), random.Uint64())
	}
	value := func(size int) []byte {
		return fmt.Appendf(nil, `{"id":%d,"note":%q}`, random.Uint32(), strings.Repeat("x", size))
	}
	for i := range shape.data {
		list = append(list, storage.StateChange{Key: fmt.Sprintf("order/%07d", i), Value: value(228)})
	}
	for range shape.history {
		list = append(list, storage.StateChange{Key: historyKey(), Value: value(150)})
	}
	for range shape.tombstones {
		list = append(list, storage.StateChange{Key: historyKey(), Deleted: true})
	}
	random.Shuffle(len(list), func(i, k int) { list[i], list[k] = list[k], list[i] })
	return list
}

// shapedStore returns a store with the object "big". Its middle.tsv and state.tsv are about half full.
func shapedStore(b *testing.B, shape objectShape) *Store {
	s := benchStore(b, b.TempDir(), func(s *Store) { s.manual = true })
	sequence := uint64(0)
	write := func(changes []storage.StateChange, levels levelSizes) {
		for chunk := range slices.Chunk(changes, 1000) {
			sequence++
			stamp := hlc.Stamp{Time: hlc.Time(1_800_000_000_000+sequence) << 16, Station: testStation}
			for i := range chunk {
				chunk[i].Stamp = stamp
			}
			c := storage.Commit{Object: "big", Incarnation: 1, Sequence: sequence, Stamp: stamp, State: chunk}
			if err := errors.Join(s.Commit(b.Context(), []storage.Commit{c})[0], s.flush(false)); err != nil {
				b.Fatal(err)
			}
		}
		s.levels = levels
		if err := s.round(true); err != nil {
			b.Fatal(err)
		}
	}
	changes := append(shape.changes(), storage.StateChange{Key: skipHistory.If, Value: []byte("[]")})
	inState := len(changes) - 150
	inMiddle := inState - 8000
	write(changes[:inMiddle], levelSizes{})
	write(changes[inMiddle:inState], levelSizes{recent: 1, middle: 1 << 30})
	write(changes[inState:], levelSizes{recentOver, middleOver})
	return s
}

var largeShape = objectShape{data: 100_000, history: 250_000, tombstones: 150_000}

// BenchmarkLoadLarge streams the state of a large object.
func BenchmarkLoadLarge(b *testing.B) {
	for _, c := range []struct {
		name  string
		shape objectShape
		skip  packed.Skip
	}{
		{"data", objectShape{data: largeShape.data}, packed.Skip{}},
		{"all", largeShape, packed.Skip{}},
		{"skipping", largeShape, skipHistory},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := shapedStore(b, c.shape)
			begin := func(storage.Object) error { return nil }
			add := func(storage.StateChange) error { return nil }
			b.ReportAllocs()
			for b.Loop() {
				if err := s.LoadSkipping(b.Context(), "big", c.skip, begin, add); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkPageHistory reads all history rows of a large object, in pages of 1,000.
func BenchmarkPageHistory(b *testing.B) {
	s := shapedStore(b, largeShape)
	b.ReportAllocs()
	for b.Loop() {
		rows := 0
		q := storage.StateQuery{Object: "big", Prefix: skipHistory.Prefix, Limit: 1000}
		for {
			page, err := s.State(b.Context(), q)
			if err != nil {
				b.Fatal(err)
			}
			rows += len(page.Items)
			if page.Next == "" {
				break
			}
			q.After = page.Next
		}
		if rows != largeShape.history {
			b.Fatalf("read %d rows, want %d", rows, largeShape.history)
		}
	}
}
