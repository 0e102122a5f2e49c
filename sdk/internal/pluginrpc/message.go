package pluginrpc

import (
	"errors"
	"math"

	"github.com/fxamacker/cbor/v2"

	"github.com/dbbasic/station/sdk/errs"
)

// Go's own values travel as CBOR (RFC 8949), with the names of fields. So a side that does not know a field skips it,
// whatever its place.
var (
	encoder = must(cbor.EncOptions{Time: cbor.TimeRFC3339NanoUTC}.EncMode())
	decoder = must(cbor.DecOptions{
		MaxArrayElements: math.MaxInt32, MaxMapPairs: math.MaxInt32, // messages are bounded
		UTF8: cbor.UTF8DecodeInvalid, // what scripts and clients send may be any bytes
	}.DecMode())
)

func must[T any](mode T, err error) T {
	if err != nil {
		panic(err) // the options stand above
	}
	return mode
}

// Marshal gives a value as a message.
func Marshal(v any) ([]byte, error) { return encoder.Marshal(v) }

// Unmarshal reads a message, which it keeps nothing of, into what v points to.
func Unmarshal(b []byte, v any) error {
	if err := decoder.Unmarshal(b, v); err != nil {
		return errors.Join(errMalformed, err)
	}
	return nil
}

// Failure is an *errs.Error that travels. Its cause does as text.
type Failure struct {
	errs.Error
	Cause string
}

// Fail gives an error for the way.
func Fail(e *errs.Error) *Failure {
	f := &Failure{Error: *e}
	if e.Err != nil {
		f.Err, f.Cause = nil, e.Err.Error()
	}
	return f
}

// Arrived gives the error that came.
func (f *Failure) Arrived() *errs.Error {
	if f.Cause != "" {
		f.Err = errors.New(f.Cause)
	}
	return &f.Error
}
