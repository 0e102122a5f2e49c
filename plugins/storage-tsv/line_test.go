package storagetsv

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage/text"
)

// FuzzLine checks that parsing arbitrary lines never panics, that a line with a checksum is intact, and that flipping
// a bit invalidates the line.
func FuzzLine(f *testing.F) {
	f.Add([]byte("key\t1\t5.0.st-1"), uint16(3))
	f.Add([]byte("k\te0yd..\t:s|-1"), uint16(61))
	f.Add(text.Seal([]byte("st-1.1.2\t2026-01-02T03:04:05.000006Z\tINFO\tm\t{}"), 0), uint16(9))
	f.Fuzz(func(t *testing.T, line []byte, flip uint16) {
		cols := make([][]byte, text.LogColumns)
		for _, n := range []int{2, text.StateColumns, text.LogColumns, objectsColumns} {
			text.Split(line, make([][]byte, n))
		}
		if how := text.Split(line, cols); how != text.Damaged {
			text.ParseEntry(cols, how)
		}
		if how := text.Split(line, cols[:text.StateColumns]); how != text.Damaged {
			text.ParseChange(cols, how)
		}
		line = bytes.ReplaceAll(line, []byte{'\n'}, nil)
		if bytes.Count(line, []byte{'\t'}) != text.StateColumns-1 {
			return
		}
		sealed := bytes.TrimSuffix(text.Seal(bytes.Clone(line), 0), []byte{'\n'})
		if v := text.Split(sealed, cols[:text.StateColumns]); v != text.Whole {
			t.Fatalf("Split(%q) = %d, want text.Whole", sealed, v)
		}
		checksum := string(sealed[len(line):])
		sealed[int(flip)%len(sealed)] ^= 1 << (flip % 8)
		if bytes.HasPrefix(sealed, line) && bytes.EqualFold(sealed[len(line):], []byte(checksum)) {
			return // changing the case of a hexadecimal digit does not change the checksum
		}
		if v := text.Split(sealed, cols[:text.StateColumns]); v == text.Whole {
			t.Errorf("%q is still valid after a bit flip", sealed)
		}
	})
}

// TestLineReaders reads the same lines forward and backward, across block boundaries and pending log chunks.
func TestLineReaders(t *testing.T) {
	var want []string
	var pending []change
	for i := range 300 {
		line := strings.Repeat("x", i*i%7001)
		if i%50 == 0 {
			line = strings.Repeat("y", 3*record.BlockSize+i)
		}
		want = append(want, line)
		pending = append(pending, change{log: []byte(line)}, change{log: []byte("\n")})
	}
	header := int64(len(text.LogHeader))
	c := newWholeLog(nil, 0, pending)
	var got, back []string
	for f := record.ReadForward(c, header, c.size); ; {
		line, _, err := f.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, string(line))
	}
	for b := record.ReadBackward(c, header, c.size); ; {
		line, at, err := b.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		again := make([]byte, len(line)+1)
		if err := vfs.ReadFull(c, again, at); err != nil || string(again) != string(line)+"\n" {
			t.Fatalf("the line does not match the data at offset %d: %v", at, err)
		}
		back = append(back, string(line))
	}
	slices.Reverse(back)
	if !slices.Equal(got, want) || !slices.Equal(back, want) {
		t.Errorf("%d lines forward, %d backward, want %d", len(got), len(back), len(want))
	}
}
