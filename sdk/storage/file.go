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

// CheckFileName validates a file name. It must be 1 to MaxFileName bytes of UTF-8 without backslashes or control
// characters, and no slash-separated element may be empty, "." or "..". Errors: errs.Invalid.
func CheckFileName(name string) error {
	why := ""
	switch {
	case name == "":
		why = "a name has at least one byte"
	case len(name) > MaxFileName:
		return errs.New(errs.Invalid, "bad_file_name", "A file's name of %d bytes is too long; the most is %d.", len(name), MaxFileName)
	case !utf8.ValidString(name):
		why = "a name is UTF-8"
	case strings.Contains(name, `\`):
		why = "a name has no backslash"
	case !fs.ValidPath(name) || name == ".":
		why = "between its slashes there are names, and none is . or .."
	case strings.ContainsFunc(name, unicode.IsControl):
		why = "a name has no control characters"
	default:
		return nil
	}
	return errs.New(errs.Invalid, "bad_file_name", "%q is not a file's name: %s.", name, why)
}

// CheckMediaType checks that t is at most MaxMediaType bytes of printable ASCII. Errors: errs.Invalid.
func CheckMediaType(t string) error {
	if len(t) <= MaxMediaType && !strings.ContainsFunc(t, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil
	}
	return errs.New(errs.Invalid, "bad_media_type", "A media type is at most %d bytes of printable ASCII.", MaxMediaType)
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
		return errs.New(errs.Invalid, "", "The deletion of file %q has a content.", f.Name)
	case !f.Deleted && !isHash(f.Hash), f.Size < 0:
		return errs.New(errs.Invalid, "", "The size or the hash of file %q is wrong.", f.Name)
	case !validStamp(f.Stamp):
		return errs.New(errs.Invalid, "", "The stamp of file %q names no station.", f.Name)
	case !validYear(f.Time):
		return errs.New(errs.Invalid, "", "The time of file %q is out of range.", f.Name)
	}
	return nil
}

func isHash(s string) bool {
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
		if idle++; m > 0 {
			idle = 0
		} else if idle == 100 {
			return n, false, io.ErrNoProgress
		}
	}
	return n, false, nil
}
