package model

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// WithOrigin adds the request ID and the script's version to the fields of a log entry, which are a JSON object or nil.
// It overwrites existing fields with the same names, so that a script cannot forge them. An empty ID and version 0 are omitted.
func WithOrigin(fields []byte, requestID string, version uint64) ([]byte, error) {
	if requestID == "" && version == 0 {
		return fields, nil
	}
	fields, err := withoutOrigin(fields)
	if err != nil {
		return nil, err
	}
	b := make([]byte, 0, len(fields)+len(requestID)+64)
	if requestID != "" {
		b = strconv.AppendQuote(append(b, `,"request_id":`...), requestID) // Go and JSON quote a valid ID the same way
	}
	if version > 0 {
		b = strconv.AppendUint(append(b, `,"`+storage.VersionField+`":`...), version, 10)
	}
	b[0] = '{'
	if len(fields) > len("{}") {
		return append(append(b, ','), fields[1:]...), nil
	}
	return append(b, '}'), nil
}

// originVersion matches the fields that WithOrigin writes, and captures the version.
var originVersion = regexp.MustCompile(`^\{(?:"request_id":"(?:[^"\\]|\\.)*",)?"` + storage.VersionField + `":(\d+)`)

// RenumberOrigin returns the fields of a log entry with renumber applied to the version that WithOrigin added, if any.
func RenumberOrigin(fields []byte, renumber func(version uint64) uint64) []byte {
	at := originVersion.FindSubmatchIndex(fields)
	if at == nil {
		return fields
	}
	start, end := at[2], at[3]
	version, err := strconv.ParseUint(string(fields[start:end]), 10, 64)
	if err != nil {
		return fields
	}
	return slices.Concat(fields[:start], strconv.AppendUint(nil, renumber(version), 10), fields[end:])
}

func withoutOrigin(fields []byte) ([]byte, error) {
	if !bytes.Contains(fields, []byte(`"request_id"`)) && !bytes.Contains(fields, []byte(`"`+storage.VersionField+`"`)) {
		return fields, nil
	}
	var all map[string]json.RawMessage
	if err := json.Unmarshal(fields, &all); err != nil {
		return nil, errs.Wrap(errs.Internal, "model.WithOrigin", err, "A log entry's fields are not a JSON object.")
	}
	delete(all, "request_id")
	delete(all, storage.VersionField)
	cleaned, err := json.Marshal(all)
	if err != nil {
		return nil, errs.Wrap(errs.Internal, "model.WithOrigin", err, "A log entry's fields cannot be encoded.")
	}
	return cleaned, nil
}
