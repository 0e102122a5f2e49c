package storage

import (
	"encoding/hex"
	"io"
	"io/fs"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/dbbasic/station/sdk/errs"
)

// Maximum lengths of a file name and a media type, in bytes.
const (
	MaxFileName  = 200
	MaxMediaType = 255
)

// CheckFileName validates a file name. The name must be 1 to MaxFileName bytes of UTF-8 without backslashes or control
// characters, and no slash-separated element may be empty, "." or "..". Errors: errs.Invalid.
func CheckFileName(name string) error {
	why := ""
	switch {
	case name == "":
		why = "it must not be empty"
	case len(name) > MaxFileName:
		return errs.New(errs.Invalid, "bad_file_name", "The file name is %d bytes long, but the limit is %d.", len(name), MaxFileName)
	case !utf8.ValidString(name):
		why = "it must be valid UTF-8"
	case strings.Contains(name, `\`):
		why = "it must not contain a backslash"
	case !fs.ValidPath(name) || name == ".":
		why = `it must not contain a path segment that is empty, "." or ".."`
	case strings.ContainsFunc(name, unicode.IsControl):
		why = "it must not contain control characters"
	default:
		return nil
	}
	return errs.New(errs.Invalid, "bad_file_name", "%q is not a valid file name: %s.", name, why)
}

// CheckMediaType checks that t is at most MaxMediaType bytes of printable ASCII. Errors: errs.Invalid.
func CheckMediaType(t string) error {
	if len(t) <= MaxMediaType && !strings.ContainsFunc(t, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil
	}
	return errs.New(errs.Invalid, "bad_media_type", "A media type must be at most %d bytes of printable ASCII.", MaxMediaType)
}

// CheckFile validates the metadata of a file or tombstone. Errors: errs.Invalid.
func CheckFile(f *File) error {
	if err := CheckFileName(f.Name); err != nil {
		return err
	}
	if err := CheckMediaType(f.Type); err != nil {
		return err
	}
	switch {
	case f.Deleted && (f.Type != "" || f.Size != 0 || f.Hash != ""):
		return errs.New(errs.Invalid, "", "The deleted file %q must not have a type, size or hash.", f.Name)
	case !f.Deleted && !IsHash(f.Hash), f.Size < 0:
		return errs.New(errs.Invalid, "", "File %q has an invalid size or hash.", f.Name)
	case !validStamp(f.Stamp):
		return errs.New(errs.Invalid, "", "The stamp of file %q has no valid station ID.", f.Name)
	case !validYear(f.Time):
		return errs.New(errs.Invalid, "", "The time of file %q is out of range.", f.Name)
	}
	return nil
}

// IsHash reports whether s is a SHA-256 hash, written as 64 lowercase hexadecimal digits.
func IsHash(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == 32 && s == strings.ToLower(s)
}

// ReadChunk reads from r until b is full or r ends, and reports whether r ended. Only io.EOF itself counts as the end.
// io.ErrUnexpectedEOF, or an error that wraps either of the two, means that the stream was truncated and is returned as
// an error.
func ReadChunk(r io.Reader, b []byte) (n int, end bool, err error) {
	for idle := 0; n < len(b); {
		m, err := r.Read(b[n:])
		n += m
		if err == io.EOF {
			return n, true, nil
		}
		if err != nil {
			return n, false, err
		}
		idle++
		if m > 0 {
			idle = 0
		} else if idle == 100 {
			return n, false, io.ErrNoProgress
		}
	}
	return n, false, nil
}
