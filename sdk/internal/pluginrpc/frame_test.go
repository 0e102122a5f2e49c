package pluginrpc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

// TestParts checks that parts round-trip and that their headers fit in the headroom.
func TestParts(t *testing.T) {
	if maxFrame < MaxMessage+headroom-prefix {
		t.Errorf("maxFrame = %d, too small for a message and headroom of %d bytes", maxFrame, MaxMessage+headroom)
	}
	if n := len(seal(make([]byte, headroom), fieldMessage, math.MaxUint64, math.MaxInt64)); n > headroom-prefix {
		t.Errorf("a part header takes %d bytes, which exceeds the headroom", n)
	}
	f := seal(append(make([]byte, headroom), "message"...), fieldMessage, math.MaxUint64, time.Hour)
	f = append(f, seal(append(make([]byte, headroom), "status"...), fieldStatus, 7, 0)...)
	f = append(f, seal(make([]byte, headroom), fieldMessage, 8, time.Nanosecond)...)
	f = appendCancel(f, math.MaxUint64)
	for _, want := range []part{
		{call: math.MaxUint64, message: []byte("message"), timeout: time.Hour + time.Microsecond}, {call: 7, status: []byte("status")},
		{call: 8, timeout: time.Microsecond}, {call: math.MaxUint64, canceled: true},
	} {
		got, rest, err := nextPart(f)
		if err != nil || got.call != want.call || string(got.message) != string(want.message) ||
			string(got.status) != string(want.status) ||
			got.canceled != want.canceled || got.timeout != want.timeout {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
		f = rest
	}
	if len(f) != 0 {
		t.Errorf("%d bytes are left over, want 0", len(f))
	}
}

// FuzzReceive checks that no input causes a panic, and that the result does not depend on how reads split the input.
func FuzzReceive(f *testing.F) {
	whole := appendCancel(seal(append(make([]byte, headroom), "message"...), fieldMessage, 1, time.Second), 2)
	one := append(binary.BigEndian.AppendUint32(nil, uint32(len(whole))), whole...)
	f.Add(append(one, one...))
	f.Add([]byte("this is not a frame"))
	f.Add(append(binary.BigEndian.AppendUint32(nil, maxFrame), whole...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var first string
		for i, r := range []io.Reader{
			bytes.NewReader(b),
			iotest.OneByteReader(bytes.NewReader(b)),
			iotest.HalfReader(bytes.NewReader(b)),
			iotest.DataErrReader(bytes.NewReader(b)),
		} {
			var got strings.Builder
			err := receive(r, func(p part) error {
				fmt.Fprintf(&got, "%+v\n", p)
				return nil
			}, func() {})
			fmt.Fprint(&got, err)
			if i == 0 {
				first = got.String()
			} else if got.String() != first {
				t.Fatalf("%T: got\n%s\nwant\n%s", r, &got, first)
			}
		}
	})
}

// TestFrameSizes checks that frames of any size are received intact, no matter how they are split across reads.
func TestFrameSizes(t *testing.T) {
	var sent []byte
	sizes := []int{0, 1, readSize - prefix, readSize, maxPrealloc + 1, 7, 3*maxPrealloc + 5, readSize + 1, 2}
	for i, n := range sizes {
		b := make([]byte, headroom+n)
		f := seal(b, fieldMessage, uint64(i+1), 0)
		b = b[len(b)-len(f)-prefix:]
		finish(b)
		sent = append(sent, b...)
	}
	for _, piece := range []int{1 << 30, readSize - 1, 1000} {
		n := 0
		err := receive(&pieces{sent, piece}, func(p part) error {
			if len(p.message) != sizes[n] || p.call != uint64(n+1) {
				t.Errorf("part %d has %d bytes, want %d", p.call, len(p.message), sizes[n])
			}
			n++
			return nil
		}, func() {})
		if n != len(sizes) || !errors.Is(err, io.EOF) {
			t.Errorf("got %d parts, %v; want %d and EOF", n, err, len(sizes))
		}
	}
}

// pieces returns at most n bytes per Read.
type pieces struct {
	b []byte
	n int
}

// Read implements io.Reader.
func (p *pieces) Read(b []byte) (int, error) {
	if len(p.b) == 0 {
		return 0, io.EOF
	}
	n := copy(b, p.b[:min(len(p.b), p.n)])
	p.b = p.b[n:]
	return n, nil
}
