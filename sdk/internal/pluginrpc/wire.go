package pluginrpc

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
)

// errMalformed reports bytes that are not a valid message.
var errMalformed = errors.New("malformed message")

// Reader iterates over the fields of a protobuf-encoded message:
//
//	for field := r.Next(); field != 0; field = r.Next() { switch field { … default: r.Skip() } }
//
// After malformed input, Next returns 0 and Err returns an error.
type Reader struct {
	B   []byte // the unread bytes
	typ protowire.Type
	bad bool
}

// Next returns the number of the next field, or 0 at the end.
func (r *Reader) Next() protowire.Number {
	if len(r.B) == 0 || r.bad {
		return 0
	}
	field, typ, n := protowire.ConsumeTag(r.B)
	if !r.advance(n) {
		return 0
	}
	r.typ = typ
	return field
}

func (r *Reader) advance(n int) bool {
	if n < 0 {
		r.bad, r.B = true, nil
		return false
	}
	r.B = r.B[n:]
	return true
}

// Number reads a varint field. The caller converts the result if the field is signed.
func (r *Reader) Number() uint64 {
	if r.typ != protowire.VarintType {
		r.advance(-1)
		return 0
	}
	v, n := protowire.ConsumeVarint(r.B)
	r.advance(n)
	return v
}

// Bytes reads a bytes field. The result aliases B.
func (r *Reader) Bytes() []byte {
	if r.typ != protowire.BytesType {
		r.advance(-1)
		return nil
	}
	v, n := protowire.ConsumeBytes(r.B)
	r.advance(n)
	return v
}

// Copy reads a bytes field and returns a copy, or nil if the field is empty.
func (r *Reader) Copy() []byte {
	b := r.Bytes()
	if len(b) == 0 {
		return nil
	}
	return append([]byte(nil), b...)
}

// Skip skips an unknown field, which a newer peer may have sent.
func (r *Reader) Skip() {
	r.advance(protowire.ConsumeFieldValue(0, r.typ, r.B))
}

// Err returns an error if the input read so far was malformed.
func (r *Reader) Err() error {
	if r.bad {
		return errMalformed
	}
	return nil
}

// AppendNumber appends a varint field unless v is 0.
func AppendNumber(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

// AppendText appends a bytes field unless v is empty.
func AppendText[T ~string | ~[]byte](b []byte, field protowire.Number, v T) []byte {
	if len(v) == 0 {
		return b
	}
	b = protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(len(v)))
	return append(b, v...)
}

// AppendTexts appends a repeated string field, including its empty elements.
func AppendTexts[T ~string](b []byte, field protowire.Number, list []T) []byte {
	for _, v := range list {
		b = protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), string(v))
	}
	return b
}
