// Package record reads the lines of a file forward or backward, one block at a time.
package record

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage/text"
)

// BlockSize is the number of bytes that the line readers read at a time.
const BlockSize = 64 << 10

// Reader iterates over lines. Next returns a line without its newline, and the line's offset. The line is valid until
// the next call. After the last line, Next returns io.EOF.
type Reader interface {
	Next() (line []byte, at int64, err error)
}

// Forward is a Reader that returns lines from first to last.
type Forward struct {
	r        io.ReaderAt
	pos, end int64 // pos is the offset of the next line
	buf      []byte
	used     int // buf[:used] has already been returned
	Block    int // size of the next read, if positive and below BlockSize; doubles with each read
}

// ReadForward returns a reader for the lines of r in the byte range [from, to).
func ReadForward(r io.ReaderAt, from, to int64) *Forward {
	return &Forward{r: r, pos: from, end: to}
}

// Next implements Reader. The last line need not end in a newline.
func (f *Forward) Next() (line []byte, at int64, err error) {
	seen := 0
	for {
		if i := bytes.IndexByte(f.buf[f.used+seen:], '\n'); i >= 0 {
			line, at = f.buf[f.used:f.used+seen+i], f.pos
			f.used += seen + i + 1
			f.pos += int64(seen+i) + 1
			return line, at, nil
		}
		seen = len(f.buf) - f.used
		more, err := f.fill()
		if err != nil {
			return nil, 0, err
		}
		if !more {
			break
		}
	}
	if seen == 0 {
		return nil, 0, io.EOF
	}
	line, at = f.buf[f.used:], f.pos
	f.used, f.pos = len(f.buf), f.end
	return line, at, nil
}

// fill moves the unconsumed data to the start of the buffer, and appends another block.
func (f *Forward) fill() (more bool, err error) {
	left := len(f.buf) - f.used
	from := f.pos + int64(left)
	block := BlockSize
	if f.Block > 0 && f.Block < BlockSize {
		block = f.Block
		f.Block *= 2
	}
	n := int(min(int64(max(block, left)), f.end-from)) // the buffer doubles until it holds a long line
	if n <= 0 {
		return false, nil
	}
	copy(f.buf, f.buf[f.used:])
	f.buf = slices.Grow(f.buf[:left], n)
	f.used = 0
	if err := vfs.ReadFull(f.r, f.buf[left:left+n], from); err != nil {
		return false, err
	}
	f.buf = f.buf[:left+n]
	return true, nil
}

// Backward is a Reader that returns lines from last to first. Every line must end in a newline.
type Backward struct {
	r          io.ReaderAt
	start, pos int64  // the next line ends at pos
	buf        []byte // buffered bytes that end at pos
}

// ReadBackward returns a reader for the lines of r in the byte range [from, to), in reverse order.
func ReadBackward(r io.ReaderAt, from, to int64) *Backward {
	return &Backward{r: r, start: from, pos: to}
}

// Next implements Reader.
func (b *Backward) Next() (line []byte, at int64, err error) {
	if b.pos <= b.start {
		return nil, 0, io.EOF
	}
	for {
		if n := len(b.buf); n > 0 {
			if i := bytes.LastIndexByte(b.buf[:n-1], '\n'); i >= 0 || b.pos-int64(n) == b.start {
				line = b.buf[i+1 : n-1]
				b.buf = b.buf[:i+1]
				b.pos -= int64(n - i - 1)
				return line, b.pos, nil
			}
		}
		n := min(int64(max(BlockSize, len(b.buf))), b.pos-int64(len(b.buf))-b.start)
		buf := make([]byte, n, n+int64(len(b.buf)))
		if err := vfs.ReadFull(b.r, buf, b.pos-int64(len(b.buf))-n); err != nil {
			return nil, 0, err
		}
		b.buf = append(buf, b.buf...)
	}
}

// Ended returns the size of f and the bytes after its last newline. tail is nil if f is empty or ends in a newline.
func Ended(f vfs.File) (size int64, tail []byte, err error) {
	size, err = f.Size()
	if err != nil || size == 0 {
		return size, nil, err
	}
	last := make([]byte, 1)
	if err := vfs.ReadFull(f, last, size-1); err != nil || last[0] == '\n' {
		return size, nil, err
	}
	for n := int64(BlockSize); ; n *= 2 {
		n = min(n, size)
		b := make([]byte, n)
		if err := vfs.ReadFull(f, b, size-n); err != nil {
			return 0, nil, err
		}
		if i := bytes.LastIndexByte(b, '\n'); i >= 0 || n == size {
			return size, b[i+1:], nil
		}
	}
}

// Sealed reports whether the line's last column is its checksum.
func Sealed(line []byte) bool {
	i := len(line) - len("\t01234567")
	if i < 0 || line[i] != '\t' {
		return false
	}
	sum, ok := text.ParseHex32(line[i+1:])
	return ok && sum == crc32.Checksum(line[:i], text.Castagnoli)
}

// IsHeader reports whether a line is the header line of a table.
func IsHeader(line []byte, header string) bool {
	return string(bytes.TrimSuffix(line, []byte{'\r'})) == header[:len(header)-1]
}

// Number returns the 1-based number of the line that starts at offset at, or 0 if f cannot be read.
func Number(f io.ReaderAt, at int64) int {
	lines := ReadForward(f, 0, at)
	for n := 1; ; n++ {
		if _, _, err := lines.Next(); errors.Is(err, io.EOF) {
			return n
		} else if err != nil {
			return 0
		}
	}
}
