package rpc

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"io"
	"math"
	"net/http"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// A request is a header frame, a value frame and the body, if any. A response is any number of value frames and an end frame. Each frame
// starts with its kind and the length of its payload, as a big-endian uint64.
const (
	headerFrame = 'h' // a header
	valueFrame  = 'v' // the request or a result
	endFrame    = 'e' // an *errs.Error, which is nil on success

	prefixBytes = 1 + 8
	// maxReserved is the most memory that a frame gets before its payload has arrived.
	maxReserved = 8 << 20
)

// header starts a request.
type header struct {
	Object id.Object `json:",omitzero"` // the destination, unless that is a station
	Hops   int       `json:",omitzero"` // how often a request for an object has been sent; 0 if the destination is a station
	Body   bool      `json:",omitzero"` // a body follows the frames
}

// writeFrame appends a frame to b.
func writeFrame(b *bytes.Buffer, kind byte, v any) error {
	start := b.Len()
	b.Write([]byte{kind, prefixBytes - 1: 0})
	if raw, isRaw := v.([]byte); isRaw {
		b.Write(raw)
	} else {
		e := json.NewEncoder(b)
		e.SetEscapeHTML(false) // would alter a json.RawMessage, and could make it six times as large
		if err := e.Encode(v); err != nil {
			return err
		}
	}
	binary.BigEndian.PutUint64(b.Bytes()[start+1:], uint64(b.Len()-start-prefixBytes))
	return nil
}

// sendFrame writes a frame to w, or nothing if v cannot be encoded.
func sendFrame(w io.Writer, kind byte, v any) error {
	var b bytes.Buffer
	if err := writeFrame(&b, kind, v); err != nil {
		return err
	}
	_, err := w.Write(b.Bytes())
	return err
}

// readFrame reads a frame and decodes its payload into v.
func readFrame(r io.Reader, v any) error {
	prefix := make([]byte, prefixBytes)
	if _, err := io.ReadFull(r, prefix); err != nil {
		return err
	}
	length := binary.BigEndian.Uint64(prefix[1:])
	payload := bytes.NewBuffer(make([]byte, 0, min(length, maxReserved)+bytes.MinRead))
	if _, err := io.CopyN(payload, r, int64(min(length, math.MaxInt64))); err != nil {
		return err
	}
	return decode(payload.Bytes(), v)
}

// decode decodes a payload into v, which may keep it. An empty []byte is decoded as nil.
func decode(payload []byte, v any) error {
	raw, isRaw := v.(*[]byte)
	if !isRaw {
		return json.Unmarshal(payload, v)
	}
	if len(payload) > 0 {
		*raw = payload
	}
	return nil
}

// End ends a response with the outcome of its call. A station calls it instead of Endpoint.Serve to refuse a request.
func End(w http.ResponseWriter, err error) {
	var failure *errs.Error
	if err != nil {
		failure = WireError(err)
	}
	_ = sendFrame(w, endFrame, failure) // if this fails, the other station reports an unknown outcome
}

// WireError prepares an error for JSON encoding by flattening its cause into text.
func WireError(err error) *errs.Error {
	e := *errs.From(err)
	if e.Err != nil {
		e.Op, e.Err = e.Error(), nil
	}
	return &e
}

// receiver is an http.ResponseWriter that decodes a response as it arrives, so that a call needs no goroutine or pipe.
type receiver[A any] struct {
	header  http.Header
	emit    func(A)
	pending []byte      // the start of the next frame
	ended   bool        // the end frame has arrived
	failure *errs.Error // from the end frame
	err     error       // why a frame could not be decoded
}

func (w *receiver[A]) Header() http.Header { return w.header }
func (w *receiver[A]) WriteHeader(int)     {}
func (w *receiver[A]) Flush()              {} // the transport aborts a response that it cannot flush

func (w *receiver[A]) Write(b []byte) (int, error) {
	w.pending = append(w.pending, b...)
	for w.err == nil && len(w.pending) >= prefixBytes {
		length := binary.BigEndian.Uint64(w.pending[1:])
		if length > uint64(len(w.pending)-prefixBytes) {
			break
		}
		end := prefixBytes + length
		w.err = w.receive(w.pending[0], w.pending[prefixBytes:end:end])
		w.pending = w.pending[end:]
	}
	return len(b), w.err
}

func (w *receiver[A]) receive(kind byte, payload []byte) error {
	if kind == endFrame {
		err := decode(payload, &w.failure)
		w.ended = err == nil
		return err
	}
	var result A
	if err := decode(payload, &result); err != nil {
		return err
	}
	w.emit(result)
	return nil
}
