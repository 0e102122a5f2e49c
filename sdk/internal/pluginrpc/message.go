package pluginrpc

import (
	"errors"
	"math"

	"github.com/fxamacker/cbor/v2"

	"github.com/dbbasic/station/sdk/errs"
)

// Go values are encoded as CBOR (RFC 8949) with field names, so a peer skips unknown fields regardless of their
// position.
var (
	encoder = must(cbor.EncOptions{Time: cbor.TimeRFC3339NanoUTC}.EncMode())
	decoder = must(cbor.DecOptions{
		MaxArrayElements: math.MaxInt32, MaxMapPairs: math.MaxInt32, // the message size is already limited
		UTF8: cbor.UTF8DecodeInvalid, // strings from scripts and clients may hold arbitrary bytes
	}.DecMode())
)

func must[T any](mode T, err error) T {
	if err != nil {
		panic(err) // the options above are constant
	}
	return mode
}

// Marshal encodes v as a message.
func Marshal(v any) ([]byte, error) { return encoder.Marshal(v) }

// Unmarshal decodes the message b into the value that v points to. It does not retain b.
func Unmarshal(b []byte, v any) error {
	if err := decoder.Unmarshal(b, v); err != nil {
		return errors.Join(errMalformed, err)
	}
	return nil
}

// Failure is the wire form of an *errs.Error. The cause is sent as a string.
type Failure struct {
	errs.Error
	Cause string
}

// Fail converts e to its wire form.
func Fail(e *errs.Error) *Failure {
	f := &Failure{Error: *e}
	if e.Err != nil {
		f.Err, f.Cause = nil, e.Err.Error()
	}
	return f
}

// ToError converts a received Failure back to an *errs.Error.
func (f *Failure) ToError() *errs.Error {
	if f.Cause != "" {
		f.Err = errors.New(f.Cause)
	}
	return &f.Error
}
