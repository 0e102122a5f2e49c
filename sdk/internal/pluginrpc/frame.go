package pluginrpc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// A frame is a protobuf message that consists only of parts. The calling side sends calls and cancellations; the
// serving side sends responses in any order.
const fieldParts = 1

// Protobuf field numbers within a part.
const (
	fieldCall    = 1 // the call number, unique within a link
	fieldMessage = 2 // the request or the result; omitted if all its fields are zero
	fieldTimeout = 3 // the call's timeout in microseconds; omitted if there is no timeout
	fieldCancel  = 4 // set if the caller has canceled the call
	fieldStatus  = 5 // a failed call's error, as a google.rpc.Status
)

// prefix is the size in bytes of the big-endian length that precedes a frame.
const prefix = 4

// headroom is the maximum number of bytes before a part's message or status, including the frame prefix.
const headroom = 48 + prefix

// buffers pools the encoding buffers for frames and messages.
var buffers = &bufferPool{}

type bufferPool struct{ pool sync.Pool }

const (
	minBuffer = 4 << 10
	maxBuffer = 64 << 10 // larger buffers are left to the garbage collector
)

// Get returns a buffer of n bytes.
func (p *bufferPool) Get(n int) *[]byte {
	if b, ok := p.pool.Get().(*[]byte); ok && cap(*b) >= n {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, max(n, minBuffer))
	return &b
}

// Put returns an unused buffer to the pool.
func (p *bufferPool) Put(b *[]byte) {
	if cap(*b) >= minBuffer && cap(*b) <= maxBuffer {
		p.pool.Put(b)
	}
}

// part is one call, response or cancellation within a frame.
type part struct {
	call            uint64
	timeout         time.Duration
	canceled        bool
	message, status []byte
}

// seal turns b into a part in place. b must hold headroom unused bytes followed by a message or a status. seal returns
// the suffix of b that holds the part, including its tag and length.
func seal(b []byte, field protowire.Number, call uint64, timeout time.Duration) []byte {
	var space [2 * headroom]byte
	inner := AppendNumber(space[:0], fieldCall, call)
	if timeout > 0 {
		inner = AppendNumber(inner, fieldTimeout, uint64(timeout/time.Microsecond)+1) // round up, because 0 means no timeout
	}
	n := len(b) - headroom
	if n > 0 {
		inner = protowire.AppendVarint(protowire.AppendTag(inner, field, protowire.BytesType), uint64(n))
	}
	outer := protowire.AppendTag(space[headroom:headroom], fieldParts, protowire.BytesType)
	outer = protowire.AppendVarint(outer, uint64(len(inner)+n))
	start := headroom - len(inner) - len(outer)
	copy(b[start:], outer)
	copy(b[start+len(outer):], inner)
	return b[start:]
}

// appendCancel appends a part that cancels a call.
func appendCancel(b []byte, call uint64) []byte {
	var space [headroom]byte
	inner := AppendNumber(AppendNumber(space[:0], fieldCall, call), fieldCancel, 1)
	return protowire.AppendBytes(protowire.AppendTag(b, fieldParts, protowire.BytesType), inner)
}

// nextPart parses the first part of a frame. The results alias b.
func nextPart(b []byte) (p part, rest []byte, err error) {
	r := Reader{B: b}
	if r.Next() != fieldParts {
		return p, nil, errMalformed
	}
	inner := Reader{B: r.Bytes()}
	for field := inner.Next(); field != 0; field = inner.Next() {
		switch field {
		case fieldCall:
			p.call = inner.Number()
		case fieldMessage:
			p.message = inner.Bytes()
		case fieldTimeout:
			p.timeout = time.Duration(inner.Number()) * time.Microsecond
		case fieldCancel:
			p.canceled = inner.Number() != 0
		case fieldStatus:
			p.status = inner.Bytes()
		default:
			inner.Skip()
		}
	}
	return p, r.B, errors.Join(r.Err(), inner.Err())
}

const (
	// readSize is the size of the reusable read buffer. It fits one frame of small messages plus the start of the next frame.
	readSize = 64 << 10
	// maxPrealloc is the maximum number of bytes allocated for a frame before its data has arrived.
	maxPrealloc = 1<<20 + 64<<10 // the largest response plus its headers
)

// receive reads frames and passes each part to handle, until a read fails or handle returns an error. It calls flush
// after handling all the parts returned by each read.
func receive(r io.Reader, handle func(part) error, flush func()) error {
	space := make([]byte, readSize)
	for b, n := space, 0; ; {
		got, readErr := r.Read(b[n:])
		n += got
		used, err := parseFrames(b[:n], handle)
		flush()
		if err == nil {
			err = readErr
		}
		if err != nil {
			return err
		}
		if used == 0 && n < len(b) {
			continue
		}
		rest := b[used:n]
		size, _ := sizeOfFrame(rest) // parseFrames has already checked the size
		b = space
		if size > len(b) {
			b = make([]byte, min(size, max(maxPrealloc, 2*n)))
		}
		n = copy(b, rest)
	}
}

// parseFrames passes the parts of all complete frames in b to handle and returns the number of bytes consumed.
func parseFrames(b []byte, handle func(part) error) (used int, err error) {
	for {
		size, err := sizeOfFrame(b[used:])
		if err != nil || size == 0 || used+size > len(b) {
			return used, err
		}
		for f := b[used+prefix : used+size]; len(f) > 0; {
			p, rest, err := nextPart(f)
			if err == nil {
				err = handle(p)
			}
			if err != nil {
				return used, err
			}
			f = rest
		}
		used += size
	}
}

// sizeOfFrame returns the size of the first frame in b including its prefix, or 0 if the prefix is incomplete.
func sizeOfFrame(b []byte) (int, error) {
	if len(b) < prefix {
		return 0, nil
	}
	n := binary.BigEndian.Uint32(b)
	if n == 0 || n > maxFrame {
		return 0, fmt.Errorf("malformed frame: invalid length %d", n)
	}
	return prefix + int(n), nil
}

// finish writes the length prefix of a complete frame.
func finish(b []byte) { binary.BigEndian.PutUint32(b, uint32(len(b)-prefix)) }
