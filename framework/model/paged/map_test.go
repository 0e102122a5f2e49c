package paged

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage/packed"
	"github.com/dbbasic/station/sdk/testenv"
)

// model applies the same operations to a Map and to a plain map.
type model struct {
	t    *testing.T
	r    *rand.Rand
	got  Map
	want map[string]Item
	now  hlc.Time
}

func (m *model) key() string { return fmt.Sprintf("k%03d", m.r.IntN(600)) }

func (m *model) write() {
	m.now++
	key := m.key()
	var old Item
	var existed bool
	want, wanted := m.want[key]
	if m.r.IntN(4) == 0 {
		old, existed = m.got.Delete(key)
		delete(m.want, key)
	} else {
		size := 1 + m.r.IntN(60) + m.r.IntN(100)/99*1000
		i := Item{[]byte(strings.Repeat("1", size)), hlc.Stamp{Time: m.now, Station: "s"}}
		old, existed = m.got.Set(key, i)
		m.want[key] = i
	}
	if describe(key, old) != describe(key, want) || existed != wanted {
		m.t.Fatalf("a write replaced %s, want %s", describe(key, old), describe(key, want))
	}
}

// change does what other tasks do while a call is detached.
func (m *model) change() {
	for range 5 {
		m.write()
	}
	switch m.r.IntN(40) {
	case 0:
		until := m.now - min(m.now, hlc.Time(600+m.r.IntN(600)))
		for from := m.got.Drop("", until); from != ""; {
			from = m.got.Drop(from, until)
		}
		maps.DeleteFunc(m.want, func(_ string, i Item) bool { return i.Stamp.Time <= until })
	case 1, 2, 3, 4, 5:
		packer := Packer{PageSize: 200, Settled: m.now - min(m.now, hlc.Time(m.r.IntN(20)))}
		packer.Pack(&m.got, m.key())
		m.got.Age()
	}
}

func describe(key string, i Item) string { return fmt.Sprint(key, " ", len(i.Value), " ", i.Stamp) }

// check compares an iteration with the rows that include selects. The Map changes after the second row.
func (m *model) check(name string, iterate func(Yield), descends bool, include func(string, Item) bool) {
	var want []string
	for _, key := range slices.Sorted(maps.Keys(m.want)) {
		if include(key, m.want[key]) {
			want = append(want, describe(key, m.want[key]))
		}
	}
	if descends {
		slices.Reverse(want)
	}
	limit := 1 + m.r.IntN(100)
	var got []string
	iterate(func(key string, i Item) bool {
		got = append(got, describe(key, i))
		if len(got) == 2 {
			m.got.Copy()
			m.change()
		}
		return len(got) < limit
	})
	if want = want[:min(limit, len(want))]; !slices.Equal(got, want) {
		m.t.Fatalf("%s after %d writes:\ngot  %q\nwant %q", name, m.now, got, want)
	}
}

func TestModel(t *testing.T) {
	m := &model{t: t, r: testenv.Rand(t), want: map[string]Item{}}
	mostPacked := 0
	for range testenv.Size(300, 20_000) {
		m.change()
		snapshot, before := m.got.Copy(), maps.Clone(m.want)
		from, since := m.key(), hlc.Time(m.r.IntN(int(m.now)))
		after := func(key string, _ Item) bool { return key >= from }
		m.check("Ascend", func(y Yield) { m.got.Ascend(from, y) }, false, after)
		m.check("Scan", func(y Yield) { m.got.Scan(from, y) }, false, after)
		m.check("Descend", func(y Yield) { m.got.Descend(from, y) }, true, func(key string, _ Item) bool { return key <= from })
		recent := func(_ string, i Item) bool { return i.Stamp.Time >= since }
		m.check("ScanStamps", func(y Yield) { m.got.ScanStamps(since, y) }, false, recent)

		var size int64
		for key, want := range before {
			size += int64(len(key) + len(want.Value))
			if got, _ := snapshot.Get(key); got.Stamp != want.Stamp {
				t.Fatalf("a snapshot has %s, want %s", describe(key, got), describe(key, want))
			}
		}
		if snapshot.Len() != len(before) || snapshot.Bytes() != size {
			t.Fatalf("got %d rows of %d bytes, want %d of %d", snapshot.Len(), snapshot.Bytes(), len(before), size)
		}
		mostPacked = max(mostPacked, m.got.pageLen)
	}
	if mostPacked < 200 {
		t.Errorf("at most %d rows were packed", mostPacked)
	}
}

// TestMemory compares Memory with the heap while the rows are in the tree, packed, read, and unused again.
func TestMemory(t *testing.T) {
	testenv.SkipIfRace(t)
	var m Map
	empty := testenv.LiveHeap()
	check := func(state string) int64 {
		t.Helper()
		used := int64(testenv.LiveHeap() - empty)
		if got := m.Memory(); got < used*9/10 || got > used*3/2 {
			t.Errorf("%s: Memory is %d, but the heap has grown by %d", state, got, used)
		}
		return used
	}
	for n := range 40_000 {
		value := fmt.Sprintf(`{"customer":"Customer %d","note":"%s"}`, n*7919%50021, strings.Repeat("Please ring twice. ", 10))
		m.Set(fmt.Sprintf("order:%08d", n), Item{[]byte(value), hlc.Stamp{Time: hlc.Time(n), Station: "s"}})
	}
	inTree := check("in the tree")
	packer := Packer{PageSize: packed.PageSize, Settled: 40_000}
	for from := packer.Pack(&m, ""); from != ""; {
		from = packer.Pack(&m, from)
	}
	check("packed")
	m.Scan("", func(string, Item) bool { return true })
	check("scanned")
	m.Ascend("", func(string, Item) bool { return true })
	check("read")
	if !m.Age() || m.Age() {
		t.Error("the pages were not in use for exactly one more round")
	}
	if unused := check("unused"); unused > inTree/5 {
		t.Errorf("unused rows take %d bytes, and %d in the tree", unused, inTree)
	}
	runtime.KeepAlive(&m)
}
