package transporthttp

import (
	"encoding/binary"
	"slices"
	"sync"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	headerTableBytes = 4 << 10 // size of the HPACK table
	maxControlFrames = 10_000  // net/http closes a connection that has more control frames queued
)

// frameMeter estimates the memory that net/http holds for an HTTP/2 connection by watching its frames (RFC 9113). net/http survives some
// malformed header blocks after which the meter would miss requests, so the meter gives such a connection up.
type frameMeter struct {
	report func(cost int) bool // returns false if the cost exceeds the budget

	mu       sync.Mutex
	in, out  frameScanner
	decoder  *hpack.Decoder
	streams  []meteredStream
	newest   uint32 // the highest stream ID so far
	block    int    // encoded size of the current header block
	fields   int    // cost of the current header block's fields
	opening  bool   // the current header block has a pseudo-header, so it is a request and not trailers
	broken   bool   // a header block was malformed
	largest  int    // the largest value of block; the decoders keep their buffers
	body     int    // request body bytes that no handler has read
	widened  bool   // the first WINDOW_UPDATE has been sent, which widens the window instead of reporting a read
	controls int    // upper bound on the control frames that are waiting to be sent
}

// meteredStream is a stream for which net/http may hold a request.
type meteredStream struct {
	id    uint32
	cost  int
	body  int // request body bytes received
	reset bool
}

func newFrameMeter(report func(int) bool) *frameMeter {
	m := &frameMeter{report: report}
	m.decoder = hpack.NewDecoder(headerTableBytes, func(f hpack.HeaderField) {
		m.fields += fieldCost(f.Name, f.Value)
		m.opening = m.opening || f.IsPseudo()
	})
	m.decoder.SetMaxStringLength(headerBytes)
	return m
}

func (m *frameMeter) cost() int {
	cost := m.fields + 4*m.largest + m.body + m.controls*entryCost
	for _, s := range m.streams {
		cost += s.cost
	}
	return cost
}

// received processes bytes from the client, and reports whether the connection may continue.
func (m *frameMeter) received(b []byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.in.scan(b, m.decode, m.receivedFrame)
	return !m.broken && m.report(m.cost())
}

// sent processes bytes that were sent to the client.
func (m *frameMeter) sent(b []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.out.scan(b, func([]byte) {}, m.sentFrame)
	m.report(m.cost()) // closes the connection if necessary
}

func (m *frameMeter) decode(fragment []byte) {
	m.block += len(fragment)
	m.largest = max(m.largest, m.block)
	if _, err := m.decoder.Write(fragment); err != nil {
		m.broken = true
	}
}

func (m *frameMeter) receivedFrame(f *frame) {
	m.controls = min(m.controls+1, maxControlFrames) // any frame can provoke a reply
	switch f.kind() {
	case http2.FrameData:
		m.body += f.length()
		if s := m.find(f.stream()); s != nil {
			s.body += f.length()
		}
	case http2.FrameRSTStream:
		m.reset(f.stream())
	case http2.FrameHeaders, http2.FrameContinuation:
		if start, end := f.fragment(); start > end {
			m.broken = true
		}
		if f.has(http2.FlagHeadersEndHeaders) {
			m.endBlock(f.stream())
		}
	}
}

// endBlock charges a complete block of headers or trailers to its stream.
func (m *frameMeter) endBlock(id uint32) {
	if m.decoder.Close() != nil || m.opening && id <= m.newest {
		m.broken = true
	}
	if id > m.newest {
		m.newest = id
		m.streams = append(m.streams, meteredStream{id: id, cost: streamCost})
	}
	if s := m.find(id); s != nil {
		s.cost += m.fields
	}
	m.block, m.fields, m.opening = 0, 0, false
}

func (m *frameMeter) sentFrame(f *frame) {
	m.controls = max(m.controls-1, 0)
	switch id := f.stream(); f.kind() {
	case http2.FrameWindowUpdate:
		if id == 0 && m.widened {
			m.body = max(m.body-f.increment(), 0)
		}
		m.widened = m.widened || id == 0
	case http2.FrameRSTStream:
		m.reset(id)
	case http2.FrameHeaders, http2.FrameData:
		m.controls = 0 // control frames are sent first
		// A request that was reset may still be queued for a handler. Handlers start in order, so a later response proves that it is not.
		m.streams = slices.DeleteFunc(m.streams, func(s meteredStream) bool {
			return s.id == id && f.has(http2.FlagDataEndStream) || s.id < id && s.reset
		})
	}
}

// reset charges a stream for the body that it may not have read. net/http reports those bytes as read, but keeps them with the request.
func (m *frameMeter) reset(id uint32) {
	if s := m.find(id); s != nil && !s.reset {
		s.reset = true
		s.cost += min(s.body, m.body)
	}
}

// find returns the stream with the given ID, or nil.
func (m *frameMeter) find(id uint32) *meteredStream {
	i := slices.IndexFunc(m.streams, func(s meteredStream) bool { return s.id == id })
	if i < 0 {
		return nil
	}
	return &m.streams[i]
}

const frameHeaderBytes = 9

// frame holds a frame's header and the first four bytes of its payload.
type frame [frameHeaderBytes + 4]byte

func (f *frame) length() int               { return int(binary.BigEndian.Uint32(f[:]) >> 8) }
func (f *frame) kind() http2.FrameType     { return http2.FrameType(f[3]) }
func (f *frame) has(flag http2.Flags) bool { return http2.Flags(f[4]).Has(flag) }
func (f *frame) stream() uint32            { return binary.BigEndian.Uint32(f[5:]) &^ (1 << 31) }
func (f *frame) increment() int            { return int(binary.BigEndian.Uint32(f[frameHeaderBytes:])) }

// fragment returns the offsets in the frame between which it carries a header block fragment.
func (f *frame) fragment() (start, end int) {
	start, end = frameHeaderBytes, frameHeaderBytes+f.length()
	if f.kind() == http2.FrameContinuation {
		return start, end
	}
	if f.kind() != http2.FrameHeaders {
		return 0, 0
	}
	if f.has(http2.FlagHeadersPadded) {
		start, end = start+1, end-int(f[frameHeaderBytes])
	}
	if f.has(http2.FlagHeadersPriority) {
		start += 5
	}
	return start, end
}

// frameScanner splits a byte stream into frames. Unlike http2.Framer, it accepts the bytes in any pieces and does not buffer payloads.
type frameScanner struct {
	frame frame
	seen  int // bytes of the current frame so far
}

// scan calls fragment for each piece of a header block in b, and complete at the end of each frame.
func (s *frameScanner) scan(b []byte, fragment func([]byte), complete func(*frame)) {
	for len(b) > 0 {
		copy(s.frame[min(s.seen, len(s.frame)):], b)
		if s.seen+len(b) < frameHeaderBytes {
			s.seen += len(b)
			return
		}
		size := frameHeaderBytes + s.frame.length()
		n := min(len(b), size-s.seen)
		start, end := s.frame.fragment()
		start, end = max(start-s.seen, 0), min(end-s.seen, n)
		if start < end {
			fragment(b[start:end])
		}
		b = b[n:]
		s.seen += n
		if s.seen == size {
			complete(&s.frame)
			s.seen = 0
		}
	}
}
