// Package apitypes defines the JSON requests and responses of the HTTP API. The server encodes these types, the command-line
// client decodes them, and the schemas of the OpenAPI document are derived from them.
//
// The types follow these conventions:
//   - Every successful response embeds [OK]. Every failed one is an [Error].
//   - A field tagged omitzero is optional. All other fields are always present.
//   - A list that is present is never null, so the server must fill it with a non-nil slice.
//   - Sizes are in bytes. A duration's name includes its unit. Hashes are SHA-256, as 64 hex digits.
//   - A paged list has next_cursor if more items follow. The client sends it back as the parameter "cursor".
//
// Clients of the HTTP aliases read the object list, sources, versions, metadata, state, logs, files, status, tests, rollbacks and
// the cluster's info, stations and moves. That is why names such as is_master remain.
package apitypes

import (
	"encoding/json"
	"time"
)

// Response is implemented by the types that embed [OK].
type Response interface{ response() }

// OK adds "status":"ok" to a response. Its zero value is ready to use.
type OK struct {
	Status StatusOK `json:"status"`
}

func (OK) response() {}

// StatusOK is the constant JSON string "ok".
type StatusOK struct{}

// MarshalText implements encoding.TextMarshaler.
func (StatusOK) MarshalText() ([]byte, error) { return []byte("ok"), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It ignores the text, because the HTTP status already indicates success.
func (*StatusOK) UnmarshalText([]byte) error { return nil }

// Error is the response body for a failed request. It is also the payload of the event that ends a stream.
type Error struct {
	Status    string `json:"status"`             // always "error"
	Message   string `json:"error"`              // human-readable
	Code      string `json:"code"`               // machine-readable
	Line      int    `json:"line,omitzero"`      // script line at which the error occurred
	Traceback string `json:"traceback,omitzero"` // stack trace of the failed script
}

// Confirmation is embedded in the response to a request that changes something.
type Confirmation struct {
	OK
	Message string `json:"message"` // human-readable description of the change
}

// Time is encoded as RFC 3339 in UTC with six fractional digits, so that timestamps sort as strings. The zero Time is encoded as "".
type Time time.Time

// IsZero reports whether t is the zero time. The omitzero option calls it.
func (t Time) IsZero() bool { return time.Time(t).IsZero() }

// String returns the encoded form of t.
func (t Time) String() string {
	if t.IsZero() {
		return ""
	}
	return time.Time(t).UTC().Format("2006-01-02T15:04:05.000000Z")
}

// MarshalText implements encoding.TextMarshaler.
func (t Time) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Time) UnmarshalText(text []byte) error {
	if len(text) == 0 {
		*t = Time{}
		return nil
	}
	return (*time.Time)(t).UnmarshalText(text)
}

// Value is any JSON value. It is passed through without being decoded, so numbers keep all their digits.
type Value = json.RawMessage
