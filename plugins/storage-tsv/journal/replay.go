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

// segments returns the journal's segment numbers in ascending order. It removes the temporary files of interrupted rewrites.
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

// readSegment reads what a segment holds, without the newlines that fill its end.
func (j *Journal) readSegment(name string) ([]byte, error) {
	b, err := vfs.ReadAll(j.FS, name)
	if used := len(bytes.TrimRight(b, "\n")); used < len(b) {
		b = b[:used+min(used, 1)]
	}
	return b, err
}

// Reader is told what a journal holds.
type Reader interface {
	// Apply gets a commit that is whole, and says why it is none.
	Apply(*storage.Commit) error
	// Damage gets a part of a segment that cannot be read, and where it stands. Without
	// a copy of it the start ends, and the segment stays.
	Damage(name string, segment []byte, at int64, part []byte, why string) error
}

// Found is what a journal held besides commits.
type Found struct {
	Segments int
	Torn     int64 // bytes that were cut off: they were never acknowledged
	Damaged  bool  // parts could not be read
	Lost     bool  // commits that the files may hold are not in the journal
}

// Replay reads the journal from its begin to its end, after which it can be written to.
func (j *Journal) Replay(to Reader) (Found, error) {
	segments, err := j.segments()
	if err != nil {
		return Found{}, err
	}
	if len(segments) == 0 {
		// The process before may have removed them, and not for good yet: one that came back after a power
		// cut would stand behind the first segment of this run.
		return Found{}, j.FS.SyncDir("journal")
	}
	r := replay{j: j, to: to, found: Found{Segments: len(segments)}}
	for i, n := range segments {
		if i > 0 && n != segments[i-1]+1 {
			r.known = false // what lay between was dropped, or lost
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

// replay goes from segment to segment.
type replay struct {
	j      *Journal
	to     Reader
	found  Found
	chain  uint32 // of the last batch, as it names it
	sum    uint32 // the same, as its bytes give it: they differ after damage
	known  bool   // else the next batch is taken as it is: its lines have their own checksums
	batch  uint64 // number of the last batch
	bads   int    // parts that could not be read
	broken error  // of the copy of one of them
}

// batchAt is a batch as it lies in a segment.
type batchAt struct {
	start, end int64 // with its batch line, if it has one
	line       int64 // where that begins
	whole      bool
	before     uint32 // the chain before it
}

// segment replays one segment. Damage is what is bad below the highest durable
// offset that a batch names; in the last segment, what is bad above it is
// torn and cut off.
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
	case last && durable == 0: // it was never synced, and so nothing behind it
		cut, batches, wasCut = 0, nil, true
		r.found.Lost, r.chain = true, before
	default:
		r.bad(name, data, 0, header, "the header line is damaged")
	}
	for i, b := range batches {
		if last && !b.whole && b.start >= durable {
			cut = b.start
			batches = batches[:i]
			// What is cut was never acknowledged, or the disk has lost it since: then
			// it may have been flushed.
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

// rewrite puts the last segment's good part, byte for byte, into a new file in
// its place. So a torn tail is gone before anything is written behind it, and
// nothing that is replayed rests on an fsync that never ran or that failed in
// the process before: the page cache may show such bytes, the disk not have them.
// A segment of which no batch is left is removed.
//
// That something was cut is written behind it, because the files may hold what
// the journal now does not show to have lost: the next start has to know that too.
func (r *replay) rewrite(n uint64, data []byte, cut int64, wasCut bool) error {
	// Newlines may be the unused part of the segment.
	if torn := int64(len(data)) - cut - int64(bytes.Count(data[cut:], []byte{'\n'})); torn > 0 {
		r.found.Torn += torn
		r.j.Log.Warn("the journal's torn tail is cut off: it was never acknowledged", "file", Name(n), "bytes", torn)
	}
	good := data[:cut:cut]
	if _, after, _ := bytes.Cut(good, []byte{'\n'}); len(after) == 0 && (!wasCut || cut == 0) {
		// For good before there is a next segment: were this one back after a power cut,
		// it would not be the last, and what is torn in it would count as damage.
		if err := r.j.FS.Remove(Name(n)); err != nil {
			return err
		}
		return r.j.FS.SyncDir("journal")
	}
	if wasCut {
		good = append(good, cutLine...)
	}
	return vfs.Replace(r.j.FS, Name(n), good, true)
}

// cutLine ends a segment whose torn tail was cut off.
var cutLine = text.Seal([]byte("cut"), 0)

// header reads a segment's first line and gives the offset behind it, and what
// stands there where that is none though something follows it.
func (r *replay) header(name string, data []byte, last bool) (first int64, bad []byte) {
	line, rest, _ := bytes.Cut(data, []byte{'\n'})
	var cols [5][]byte
	if text.Split(line, cols[:]) == text.Whole && string(cols[0]) == "journal" {
		chain, ok1 := text.ParseHex32(cols[4])
		batch, ok2 := text.ParseNumber(cols[3])
		if ok1 && ok2 {
			if r.known && chain != r.chain {
				r.j.Log.Warn("a journal segment does not continue the one before", "file", name)
				r.found.Lost = true
			}
			r.chain, r.sum, r.batch, r.known = chain, chain, batch, true
		}
		return min(int64(len(line))+1, int64(len(data))), nil
	}
	if last && len(rest) == 0 {
		return 0, nil // it may be torn, and nothing is behind it
	}
	first = min(int64(len(line))+1, int64(len(data)))
	if i := bytes.Index(data, []byte("\ncommit\t")); i >= 0 {
		first = int64(i) + 1
	}
	return first, data[:first]
}

// batches finds the batches of a segment and checks their chain. Durable is the
// highest offset that one of them says was durable before it.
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

// parseBatchLine reads a batch line: the batch's number, the
// offset that was durable before it, and its chain.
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

// linkSize is the length of what a batch line has behind what its chain covers:
// a tab, eight digits, a newline.
const linkSize = 10

// links reports whether body, begun with the chain so far, gives the named one. The
// chain so far is what the last batch names or, where that is what is damaged, what its bytes give.
func (r *replay) links(body []byte, named uint32) bool {
	sum := crc32.Update(r.chain, text.Castagnoli, body)
	if other := crc32.Update(r.sum, text.Castagnoli, body); other == named || !r.known {
		sum = named
	}
	r.chain, r.sum, r.known = named, sum, true
	return sum == named
}

// apply takes the commits of a batch. In one that is not whole, each commit
// whose own lines all are whole is taken, and the rest is damage.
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
		r.bad(name, data, b.start, data[b.start:b.end], "the batch's checksum does not match; its commits are whole and were taken")
	}
}

// commit takes the commit that begins at an offset, if it is whole. What stands behind its
// lines, up to the end, is of one whose first line is damaged.
func (r *replay) commit(name string, data []byte, at, end int64) {
	first, _, _ := bytes.Cut(data[at:end], []byte{'\n'})
	c, left, ok := parseCommit(first)
	if !ok {
		r.bad(name, data, at, data[at:end], "it does not begin with a whole commit line")
		return
	}
	behind := at + int64(len(first)) + 1
	for line := range bytes.Lines(data[min(behind, end):end]) {
		here := behind
		behind += int64(len(line))
		line = bytes.TrimSuffix(line, []byte{'\n'})
		switch {
		case len(line) == 0: // a sector that was never written
		case left == 0:
			r.bad(name, data, here, line, "it belongs to no whole commit")
		default:
			left--
			if ok && !parsePart(c, line) {
				ok = false
				r.bad(name, data, here, line, fmt.Sprintf("the line is damaged, so commit %d of object %q is left out", c.Sequence, c.Object))
			}
		}
	}
	if left > 0 {
		r.bad(name, data, at, first, "lines of this commit are missing")
	} else if ok {
		if err := r.to.Apply(c); err != nil {
			r.bad(name, data, at, first, err.Error())
		}
	}
}

// bad reports a damaged part of a segment.
func (r *replay) bad(name string, data []byte, at int64, raw []byte, why string) {
	r.found.Lost, r.found.Damaged = true, true
	r.bads++
	if r.broken == nil { // no second attempt: it may have been an fsync
		r.broken = r.to.Damage(name, data, at, raw, why)
	}
}
