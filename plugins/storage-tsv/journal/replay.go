package journal

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// segments returns the journal's segment numbers in ascending order. It removes temporary files left by interrupted rewrites.
func (j *Journal) segments() ([]uint64, error) {
	names, err := j.FS.ReadDir("journal")
	if err != nil {
		return nil, err
	}
	var list []uint64
	for _, name := range names {
		digits, ok := strings.CutSuffix(name, ".tsv")
		if n, err := strconv.ParseUint(digits, 10, 64); ok && err == nil && Name(n) == "journal/"+name {
			list = append(list, n)
		} else if strings.HasSuffix(name, ".tmp") {
			if err := j.FS.Remove("journal/" + name); err != nil {
				return nil, err
			}
		}
	}
	slices.Sort(list)
	return list, nil
}

// readSegment returns the contents of a segment without the preallocated newlines.
func (j *Journal) readSegment(name string) ([]byte, error) {
	b, err := vfs.ReadAll(j.FS, name)
	if used := len(bytes.TrimRight(b, "\n")); used < len(b) {
		b = b[:used+min(used, 1)]
	}
	return b, err
}

// Reader receives the contents of a journal during Replay.
type Reader interface {
	// Apply receives an intact commit and the removal count that was passed to Append. If Apply returns an error, the commit is treated
	// as damaged.
	Apply(c *storage.Commit, removals uint64) error
	// Damage receives an unreadable part of a segment and that part's offset, and must save a copy. If Damage returns an
	// error, Replay fails and the segment is kept.
	Damage(name string, segment []byte, at int64, part []byte, why string) error
	// Missing receives the name of a segment that is gone or has lost its end. An error makes Replay fail.
	Missing(name string) error
}

// Found summarizes the result of Replay.
type Found struct {
	Segments int
	Torn     int64 // number of unacknowledged bytes truncated from the tail
	Damaged  bool  // some parts were unreadable
	Lost     bool  // the objects' files may contain commits that the journal has lost
}

// Replay passes the contents of the journal to a Reader, in order. It must be called before the first Write.
func (j *Journal) Replay(to Reader) (Found, error) {
	segments, err := j.segments()
	if err != nil {
		return Found{}, err
	}
	if err := j.reportMissing(segments, to); err != nil {
		return Found{}, err
	}
	if len(segments) == 0 {
		// The previous process may have removed segments without syncing the directory. If a removed segment reappeared
		// after a power failure, it would sort after this run's first segment.
		return Found{}, j.FS.SyncDir("journal")
	}
	r := replay{j: j, to: to, found: Found{Segments: len(segments)}}
	for i, n := range segments {
		if i > 0 && n != segments[i-1]+1 {
			r.known = false // the segments in between were removed or lost
		}
		if err := r.segment(n, i == len(segments)-1); err != nil {
			return r.found, err
		}
		j.Last = n
	}
	j.chain, j.batch = r.chain, r.batch
	j.Files.Store(int64(len(j.Sealed)))
	return r.found, nil
}

// replay holds the state that carries over from one segment to the next.
type replay struct {
	j      *Journal
	to     Reader
	found  Found
	chain  uint32 // chain recorded in the last batch
	sum    uint32 // chain computed from the last batch; differs from chain after damage
	known  bool   // chain is valid; if not, the next batch relies on its line checksums alone
	batch  uint64 // number of the last batch
	bads   int    // number of unreadable parts
	broken error  // first error from the Reader
}

// batchAt locates a batch in a segment.
type batchAt struct {
	start, end int64 // offsets of the batch, including its trailer line, if any
	line       int64 // offset of the trailer line
	whole      bool
	before     uint32 // chain before this batch
}

// segment replays one segment. In the last segment, a bad batch is treated as a torn tail and truncated if it starts at or
// after the highest durable offset recorded by any batch. All other bad data is treated as damage.
func (r *replay) segment(n uint64, last bool) error {
	name := Name(n)
	data, err := r.j.readSegment(name)
	if err != nil {
		return err
	}
	data, wasCut := bytes.CutSuffix(data, cutLine)
	r.found.Lost = r.found.Lost || wasCut
	before := r.chain
	first, header := r.header(name, data, last)
	batches, durable := r.batches(data, first)
	cut := int64(len(data))
	switch {
	case header == nil:
	case last && durable == 0: // the header was never synced, so nothing after the header was synced either
		cut, batches, wasCut = 0, nil, true
		r.found.Lost, r.chain = true, before
	default:
		r.bad(name, data, 0, header, "the header line is damaged")
	}
	for i, b := range batches {
		if last && !b.whole && b.start >= durable {
			cut = b.start
			batches = batches[:i]
			// The truncated data was either never acknowledged or has since been lost by the disk. In the latter case
			// the data may already have been flushed.
			r.found.Lost, wasCut, r.chain = true, true, b.before
			break
		}
	}
	if last && r.broken == nil {
		if err := r.rewrite(n, data, cut, wasCut); err != nil {
			return err
		}
	}
	if len(batches) > 0 || wasCut || !last {
		r.j.Sealed = append(r.j.Sealed, n)
	}
	for _, b := range batches {
		r.apply(name, data, b)
	}
	return r.broken
}

// rewrite replaces the last segment with a new file that contains only the segment's valid prefix. Rewriting removes a torn
// tail before anything is written after it, and also makes the replayed data durable: if the previous process skipped an
// fsync or the fsync failed, the page cache may hold bytes that are not on disk. A segment with no remaining batches is
// removed.
//
// A truncation is recorded with cutLine. The objects' files may contain commits that were truncated, and the next
// startup would otherwise have no way to know that.
func (r *replay) rewrite(n uint64, data []byte, cut int64, wasCut bool) error {
	// Do not count newlines, which may be preallocated space.
	if torn := int64(len(data)) - cut - int64(bytes.Count(data[cut:], []byte{'\n'})); torn > 0 {
		r.found.Torn += torn
		r.j.Log.Warn("truncated the journal's torn tail, which was never acknowledged", "file", Name(n), "bytes", torn)
	}
	good := data[:cut:cut]
	if _, after, _ := bytes.Cut(good, []byte{'\n'}); len(after) == 0 && (!wasCut || cut == 0) {
		// The removal must be durable before the next segment is created. If the removed segment reappeared after a power
		// failure, it would no longer be the last segment, and its torn tail would count as damage.
		if err := r.j.Remove(n); err != nil {
			return err
		}
		return r.j.FS.SyncDir("journal")
	}
	if wasCut {
		good = append(good, cutLine...)
	}
	return vfs.Replace(r.j.FS, Name(n), good, true)
}

// cutLine ends a segment whose torn tail was truncated.
var cutLine = text.Seal([]byte("cut"), 0)

// header parses a segment's header line and returns the offset of the first batch. If the header is invalid, its bytes are
// returned in bad, unless this is the last segment and nothing follows the header.
func (r *replay) header(name string, data []byte, last bool) (first int64, bad []byte) {
	line, rest, _ := bytes.Cut(data, []byte{'\n'})
	var cols [5][]byte
	if text.Split(line, cols[:]) == text.Whole && string(cols[0]) == "journal" {
		chain, ok1 := text.ParseHex32(cols[4])
		batch, ok2 := text.ParseNumber(cols[3])
		if ok1 && ok2 {
			if r.known && chain != r.chain {
				r.j.Log.Warn("journal segment does not continue from the previous one", "file", name)
				r.found.Lost = true
				r.broken = r.to.Missing(Name(r.j.Last))
			}
			r.chain, r.sum, r.batch, r.known = chain, chain, batch, true
		}
		return min(int64(len(line))+1, int64(len(data))), nil
	}
	if last && len(rest) == 0 {
		return 0, nil // possibly torn, and nothing follows it
	}
	first = min(int64(len(line))+1, int64(len(data)))
	if i := bytes.Index(data, []byte("\ncommit\t")); i >= 0 {
		first = int64(i) + 1
	}
	return first, data[:first]
}

// batches splits a segment into batches and verifies their checksum chain. The durable result is the highest durable
// offset recorded by any batch.
func (r *replay) batches(data []byte, from int64) (list []batchAt, durable int64) {
	b := batchAt{start: from, end: from}
	for line := range bytes.Lines(data[from:]) {
		b.line, b.end = b.end, b.end+int64(len(line))
		if !bytes.HasPrefix(line, []byte("batch\t")) {
			continue
		}
		b.before = r.chain
		if n, at, named, ok := parseBatchLine(line); ok && at <= b.line {
			b.whole = r.links(data[b.start:b.end-linkSize], named)
			r.batch, durable = n, max(durable, at)
		} else {
			r.known = false
		}
		list = append(list, b)
		b = batchAt{start: b.end, end: b.end}
	}
	if b.start < b.end {
		b.line, b.before = b.end, r.chain
		list = append(list, b)
	}
	return list, durable
}

// parseBatchLine parses a trailer line into the batch number, the offset that was durable before the batch, and the
// chain.
func parseBatchLine(line []byte) (n uint64, at int64, chain uint32, ok bool) {
	cols := bytes.Split(bytes.TrimSuffix(line, []byte{'\n'}), []byte{'\t'})
	if len(cols) != 4 {
		return 0, 0, 0, false
	}
	n, ok1 := text.ParseNumber(cols[1])
	durable, ok2 := text.ParseNumber(cols[2])
	chain, ok3 := text.ParseHex32(cols[3])
	return n, int64(durable), chain, ok1 && ok2 && ok3 && durable < 1<<62
}

// linkSize is the length of the part of a trailer line that the chain does not cover: a tab, eight hex digits and a
// newline.
const linkSize = 10

// links reports whether the checksum of body, seeded with the previous chain value, equals the expected value (named). It
// tries both the recorded and the computed previous value as the seed, in case the recorded value is damaged.
func (r *replay) links(body []byte, named uint32) bool {
	sum := crc32.Update(r.chain, text.Castagnoli, body)
	if other := crc32.Update(r.sum, text.Castagnoli, body); other == named || !r.known {
		sum = named
	}
	r.chain, r.sum, r.known = named, sum, true
	return sum == named
}

// apply replays a batch's commits. Even if the batch is damaged, every commit whose own lines are intact is replayed, and
// the rest of the batch is reported as damage.
func (r *replay) apply(name string, data []byte, b batchAt) {
	before := r.bads
	for at := b.start; at < b.line; {
		end := b.line
		if i := bytes.Index(data[at:end], []byte("\ncommit\t")); i >= 0 {
			end = at + int64(i) + 1
		}
		r.commit(name, data, at, end)
		at = end
	}
	if !b.whole && r.bads == before {
		r.bad(name, data, b.start, data[b.start:b.end], "the batch checksum does not match, but the commits are intact and were replayed")
	}
}

// commit replays the commit at the given offset if the commit is intact. Any extra lines before the end offset belong to
// another commit whose first line is damaged.
func (r *replay) commit(name string, data []byte, at, end int64) {
	first, _, _ := bytes.Cut(data[at:end], []byte{'\n'})
	c, left, ok := parseCommit(first)
	if !ok {
		r.bad(name, data, at, data[at:end], "the commit's first line is missing or damaged")
		return
	}
	var removals uint64
	next := at + int64(len(first)) + 1
	for line := range bytes.Lines(data[min(next, end):end]) {
		here := next
		next += int64(len(line))
		line = bytes.TrimSuffix(line, []byte{'\n'})
		switch {
		case len(line) == 0: // a sector that was never written
		case left == 0:
			r.bad(name, data, here, line, "the line does not belong to an intact commit")
		default:
			left--
			if ok && !parsePart(c, &removals, line) {
				ok = false
				r.bad(name, data, here, line,
					fmt.Sprintf("the line is damaged, so commit %d of object %q was skipped", c.Sequence, c.Object))
			}
		}
	}
	if left > 0 {
		r.bad(name, data, at, first, "the commit is incomplete")
	} else if ok {
		if err := r.to.Apply(c, removals); err != nil {
			r.bad(name, data, at, first, err.Error())
		}
	}
}

// bad reports a damaged part of a segment.
func (r *replay) bad(name string, data []byte, at int64, raw []byte, why string) {
	r.found.Lost, r.found.Damaged = true, true
	r.bads++
	if r.broken == nil { // never retry, since the failure may have been an fsync
		r.broken = r.to.Damage(name, data, at, raw, why)
	}
}
