package packed_test

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// store returns fixed rows. Its State has short pages, some of them empty.
type store struct {
	rows   []storage.StateChange
	losses []storage.Loss
}

func (s *store) Load(context.Context, id.Object) (storage.Object, error) {
	return storage.Object{Boot: 7, State: s.rows}, nil
}

func (s *store) State(_ context.Context, q storage.StateQuery) (page storage.StatePage, _ error) {
	for _, c := range s.rows {
		if c.Key > q.After && strings.HasPrefix(c.Key, q.Prefix) {
			if !c.Deleted {
				page.Items = append(page.Items, c)
			}
			page.Next = c.Key
			break
		}
	}
	return page, nil
}

func (s *store) Losses(context.Context) ([]storage.Loss, error) { return s.losses, nil }

// restarting sends its rows twice, and the first time under another name.
type restarting struct{ store }

func (s *restarting) LoadStream(
	_ context.Context, _ id.Object, begin func(storage.Object) error, add func(storage.StateChange) error,
) error {
	for _, prefix := range []string{"first ", ""} {
		if err := begin(storage.Object{Boot: 7}); err != nil {
			return err
		}
		for _, c := range s.rows {
			c.Key = prefix + c.Key
			if err := add(c); err != nil {
				return err
			}
		}
	}
	return nil
}

// sampleRows returns n rows with the given prefix. Every seventh is a tombstone, and a few are larger than a page.
func sampleRows(prefix string, n int) (rows []storage.StateChange) {
	for i := range n {
		c := storage.StateChange{Key: fmt.Sprintf("%s%05d", prefix, i), Deleted: i%7 == 6}
		c.Stamp = hlc.Stamp{Time: hlc.Time(1000 - i%100), Station: id.Station(fmt.Sprint("s", i%50/25))}
		if !c.Deleted {
			c.Value = fmt.Appendf(nil, `"%*d"`, 20+i%1000/999*20_000, i)
		}
		rows = append(rows, c)
	}
	return rows
}

func load(t *testing.T, s packed.Store, q packed.Query) storage.Object {
	t.Helper()
	o, err := packed.Load(t.Context(), s, q)
	if err != nil {
		t.Fatal(err)
	}
	return o.Unpack()
}

func TestLoad(t *testing.T) {
	rows := sampleRows("k", 20_000) // several parts
	for _, s := range []packed.Store{&store{rows: rows}, &restarting{store{rows: rows}}} {
		if got := load(t, s, packed.Query{}); got.Boot != 7 || !reflect.DeepEqual(got.State, rows) {
			t.Errorf("%T: got boot %d and %d rows, which differ from the %d stored", s, got.Boot, len(got.State), len(rows))
		}
	}
}

func TestSkip(t *testing.T) {
	q := packed.Query{Skip: packed.Skip{Prefix: "b ", If: "b"}}
	a, b, c := sampleRows("a", 10), sampleRows("b ", 10), sampleRows("c", 10)
	marker := []storage.StateChange{{Key: "b", Value: []byte("1")}}
	deleted := []storage.StateChange{{Key: "b", Deleted: true}}
	for name, test := range map[string]struct{ stored, want []storage.StateChange }{
		"with the key":      {slices.Concat(a, marker, b, c), slices.Concat(a, marker, c)},
		"without the key":   {slices.Concat(a, b, c), slices.Concat(a, b, c)},
		"with its deletion": {slices.Concat(a, deleted, b, c), slices.Concat(a, deleted, b, c)},
	} {
		if got := load(t, &store{rows: test.stored}, q).State; !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: got %d rows, want %d", name, len(got), len(test.want))
		}
	}
}

func TestOnly(t *testing.T) {
	b := sampleRows("b", 20)
	s := &store{rows: slices.Concat(sampleRows("a", 10), b, sampleRows("c", 10))}
	s.losses = []storage.Loss{{Object: "other", State: true}, {Object: "o"}}
	q := packed.Query{Object: "o", Only: "b"}
	want := slices.DeleteFunc(b, func(c storage.StateChange) bool { return c.Deleted })
	if got := load(t, s, q); !reflect.DeepEqual(got.State, want) || got.LostState {
		t.Errorf("got %d rows and LostState %t, want %d and false", len(got.State), got.LostState, len(want))
	}
	s.losses[1].State = true
	if !load(t, s, q).LostState {
		t.Error("the result does not report the object's loss")
	}
}

func pageOf(keys ...string) []byte {
	var b packed.Builder
	for _, key := range keys {
		b.Add(key, []byte("1"), hlc.Stamp{Time: 5, Station: "s"})
	}
	b.EndPage()
	return b.Take()[0].Data()
}

func TestMalformedPages(t *testing.T) {
	valid := pageOf("a", "b")
	rows, _ := s2.Decode(nil, valid)
	for name, pages := range map[string][][]byte{
		"no data":          {nil},
		"no rows":          {s2.Encode(nil, nil)},
		"truncated block":  {valid[:len(valid)-1]},
		"truncated row":    {s2.Encode(nil, rows[:len(rows)-1])},
		"oversized field":  {s2.Encode(nil, []byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01 and more"))},
		"oversized block":  {[]byte("\xff\xff\xff\xff\x0f")},
		"empty key":        {pageOf("")},
		"repeated key":     {pageOf("a", "a")},
		"unsorted keys":    {pageOf("b", "a")},
		"overlapping page": {valid, pageOf("b", "c")},
	} {
		var r packed.Receiver
		if err := r.Add(&packed.Part{Restart: true, Pages: pages}); !errs.Is(err, errs.Internal) {
			t.Errorf("%s: got %v, want an internal error", name, err)
		}
	}
}

// FuzzParse checks that a page either is refused, or unpacks to the rows that its totals describe. The input is tried
// both as a page and as a page's content.
func FuzzParse(f *testing.F) {
	page := pageOf("a", "b", "c")
	rows, _ := s2.Decode(nil, page)
	f.Add(page)
	f.Add(rows)
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, data := range [][]byte{input, s2.Encode(nil, input)} {
			var parser packed.Parser
			p, err := parser.Parse(data)
			if err != nil {
				continue
			}
			b := packed.Builder{PageSize: 1 << 30}
			for _, c := range p.Unpack() {
				b.Add(c.Key, c.Value, c.Stamp)
			}
			b.EndPage()
			describe := func(p *packed.Page) string {
				return fmt.Sprintln(p.First, p.Last, p.Len, p.Bytes, p.Lowest, p.Highest)
			}
			if got, want := describe(p), describe(b.Take()[0]); got != want {
				t.Errorf("the page has the totals %s, but its rows have %s", got, want)
			}
		}
	})
}
