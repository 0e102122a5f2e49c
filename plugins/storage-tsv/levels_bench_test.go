package storagetsv

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// groupOf is how many keys share a prefix in the objects of these benchmarks.
const groupOf = 20

func benchKey(i int) string { return fmt.Sprintf("g%05d.%02d", i/groupOf, i%groupOf) }

// keysCommit returns a commit that sets keys to 20-byte values.
func keysCommit(sequence uint64, keys ...int) storage.Commit {
	st := hlc.Stamp{Time: hlc.Time(sequence) << 16, Station: testStation}
	c := storage.Commit{Object: "big", Incarnation: 1, Sequence: sequence, Stamp: st}
	for _, i := range keys {
		c.State = append(c.State, storage.StateChange{Key: benchKey(i), Value: fmt.Appendf(nil, `"%018d"`, sequence), Stamp: st})
	}
	return c
}

func benchStore(b *testing.B, dir string, with ...func(*Store)) *Store {
	s := New(slog.New(slog.DiscardHandler), "test")
	for _, f := range with {
		f(s)
	}
	if err := s.Configure(b.Context(), plugin.Config{Station: testStation, DataDir: dir}); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = s.Close(context.Background()) })
	return s
}

// fillBig sets n keys in random order, 50 per commit, and returns the last sequence number.
func fillBig(b *testing.B, s *Store, n int) uint64 {
	order := rand.New(rand.NewPCG(1, 2)).Perm(n)
	sequence := uint64(0)
	for len(order) > 0 {
		k := min(50, len(order))
		sequence++
		if err := s.Commit(b.Context(), []storage.Commit{keysCommit(sequence, order[:k]...)})[0]; err != nil {
			b.Fatal(err)
		}
		order = order[k:]
	}
	return sequence
}

var benchSizes = []int{100, 10_000, 100_000}

// BenchmarkState restarts the store and queries random prefixes that each match 20 keys. The first-µs metric is the duration of the
// first query.
func BenchmarkState(b *testing.B) {
	for _, n := range benchSizes {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			dir := b.TempDir()
			s := benchStore(b, dir)
			fillBig(b, s, n)
			if err := s.Close(b.Context()); err != nil {
				b.Fatal(err)
			}
			s = benchStore(b, dir)
			rnd := rand.New(rand.NewPCG(3, 4))
			query := func() {
				q := storage.StateQuery{Object: "big", Prefix: fmt.Sprintf("g%05d.", rnd.IntN(n/groupOf)), Limit: groupOf}
				if p, err := s.State(b.Context(), q); err != nil || len(p.Items) != groupOf || p.Next != "" {
					b.Fatalf("%d items, next %q, %v", len(p.Items), p.Next, err)
				}
			}
			began := time.Now()
			query()
			first := time.Since(began)
			b.ReportAllocs()
			for b.Loop() {
				query()
			}
			b.ReportMetric(float64(first.Microseconds()), "first-µs")
		})
	}
}

// BenchmarkLoad reads the whole state of an object.
func BenchmarkLoad(b *testing.B) {
	for _, n := range benchSizes {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			dir := b.TempDir()
			s := benchStore(b, dir)
			fillBig(b, s, n)
			if err := s.Close(b.Context()); err != nil {
				b.Fatal(err)
			}
			s = benchStore(b, dir)
			b.ReportAllocs()
			for b.Loop() {
				if o, err := s.Load(b.Context(), "big"); err != nil || len(o.State) != n {
					b.Fatal(len(o.State), err)
				}
			}
		})
	}
}

// BenchmarkSets sets 5,000 keys, with 10 keys per commit and 8 commits per batch. It alternates between an object with
// 100,000 keys and a new object in another store. The ratio metric is the first throughput divided by the second.
func BenchmarkSets(b *testing.B) {
	big := benchStore(b, b.TempDir())
	from := fillBig(b, big, 100_000)
	rnd := rand.New(rand.NewPCG(5, 6))
	sets := func(s *Store, from uint64) time.Duration {
		began := time.Now()
		for i := 0; i < 500; i += 8 {
			var batch []storage.Commit
			for k := range min(8, 500-i) {
				first := rnd.IntN(10_000) * 10
				keys := make([]int, 10)
				for j := range keys {
					keys[j] = first + j
				}
				batch = append(batch, keysCommit(from+uint64(i+k)+1, keys...))
			}
			for _, err := range s.Commit(b.Context(), batch) {
				if err != nil {
					b.Fatal(err)
				}
			}
		}
		return time.Since(began)
	}
	var full, empty time.Duration
	for b.Loop() {
		full += sets(big, from)
		from += 500
		s := benchStore(b, b.TempDir())
		empty += sets(s, 0)
		if err := s.Close(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(5000*float64(b.N)/full.Seconds(), "sets/s")
	b.ReportMetric(empty.Seconds()/full.Seconds(), "ratio")
}

// BenchmarkWritten measures write amplification. It sets individual keys in an object with 100,000 keys, and flushes
// after every 100 commits. The metric is the number of bytes written to the state files per byte of changed lines.
func BenchmarkWritten(b *testing.B) {
	dir := b.TempDir()
	s := benchStore(b, dir)
	from := fillBig(b, s, 100_000)
	if err := s.Close(b.Context()); err != nil {
		b.Fatal(err)
	}
	var bytes int64
	s = benchStore(b, dir, func(s *Store) {
		s.manual = true
		s.openFS = func(dir string) (vfs.FS, error) {
			f, err := vfs.Open(dir)
			return &writtenFS{f, &bytes}, err
		}
	})
	rnd := rand.New(rand.NewPCG(7, 8))
	var lines int64
	for b.Loop() {
		var batch []storage.Commit
		for range 100 {
			from++
			batch = append(batch, keysCommit(from, rnd.IntN(100_000)))
			lines += int64(len(text.Seal(text.AppendChange(nil, &batch[len(batch)-1].State[0]), 0)))
		}
		for _, err := range s.Commit(b.Context(), batch) {
			if err != nil {
				b.Fatal(err)
			}
		}
		if err := s.round(false); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(bytes)/float64(lines), "written/byte")
}

// writtenFS counts the bytes written under state/.
type writtenFS struct {
	vfs.FS
	bytes *int64
}

func (c *writtenFS) Open(name string, m vfs.Mode) (vfs.File, error) {
	f, err := c.FS.Open(name, m)
	if err != nil || !strings.HasPrefix(name, "state/") {
		return f, err
	}
	return writtenFile{f, c.bytes}, nil
}

type writtenFile struct {
	vfs.File
	bytes *int64
}

func (c writtenFile) WriteAt(b []byte, at int64) (int, error) {
	*c.bytes += int64(len(b))
	return c.File.WriteAt(b, at)
}

// BenchmarkMergeBase merges middle.tsv into a 64 MiB base.tsv.
func BenchmarkMergeBase(b *testing.B) {
	dir := b.TempDir()
	s := benchStore(b, dir, func(s *Store) { s.manual = true })
	if err := s.Commit(b.Context(), []storage.Commit{keysCommit(1, 1)})[0]; err != nil {
		b.Fatal(err)
	}
	if err := s.round(false); err != nil {
		b.Fatal(err)
	}
	lines := []byte(text.StateHeader)
	for i := 0; len(lines) < 64<<20; i++ {
		c := keysCommit(1, i).State[0]
		start := len(lines)
		lines = text.Seal(text.AppendChange(lines, &c), start)
	}
	o := s.objects.get("big")
	if err := vfs.Replace(s.fs, o.levelPath(base), appendSeal(lines, int64(len(lines))), false); err != nil {
		b.Fatal(err)
	}
	few := text.Seal(text.AppendChange([]byte(text.StateHeader), &keysCommit(2, 7).State[0]), len(text.StateHeader))
	for b.Loop() {
		if err := vfs.Replace(s.fs, o.levelPath(middle), appendSeal(few, int64(len(few))), false); err != nil {
			b.Fatal(err)
		}
		v, err := s.openState(o)
		if err != nil {
			b.Fatal(err)
		}
		if err := s.mergeInto(o, v, base); err != nil {
			b.Fatal(err)
		}
		v.close()
	}
}
