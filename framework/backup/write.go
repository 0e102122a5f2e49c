package backup

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Format is the version of the backup format. This package also reads format 2, which has no images, and format 1, which has no
// selections and is not a consistent cut.
const Format = 3

// Entry names, in the order in which they appear in a backup. DESIGN.md describes the entries.
const (
	formatEntry      = "format"
	machineEntry     = "station.json"
	internalFolder   = "internal"
	objectsFolder    = "objects"
	modulesFolder    = "modules"
	abortedEntry     = "ABORTED" // ends a section that must be ignored
	metadataEntry    = "storage.json"
	deploymentsEntry = "deployments.json"
	manifestEntry    = "manifest.json"
	checksumEntry    = "sha256"
)

const (
	formatPrefix = "dbbasic station backup "
	blockSize    = 512 // of a tar file, in bytes
	bufferSize   = 256 << 10
)

// section identifies the tar entries of one object or module. A section contains the same entries as an export, placed under a folder.
type section struct {
	folder string // objectsFolder, modulesFolder or internalFolder
	id     id.Object
}

func (s section) prefix() string { return s.folder + "/" + string(s.id) + "/" }

// header returns the tar header for an entry. The timestamp is constant so that unchanged data produces the same bytes.
func header(name string, size int64) *tar.Header {
	return &tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: time.Unix(0, 0), Format: tar.FormatPAX}
}

// padding returns the number of zero bytes that follow an entry's content.
func padding(size int64) int64 { return -size & (blockSize - 1) }

// trailer returns the last 2,048 bytes of a backup, given the SHA-256 hash of the preceding bytes.
func trailer(sum []byte) []byte {
	var b bytes.Buffer
	text := fmt.Appendf(nil, "%x  -\n", sum) // as sha256sum prints it
	w := tar.NewWriter(&b)
	// None of these calls can fail: the header is valid, and writes to a Buffer always succeed.
	_ = w.WriteHeader(header(checksumEntry, int64(len(text))))
	_, _ = w.Write(text)
	_ = w.Close()
	return b.Bytes()
}

// output hashes and counts the bytes of a backup. It records the first write error, so that a full disk is not mistaken for an
// unreadable object.
type output struct {
	to   *bufio.Writer
	hash hash.Hash
	size int64
	err  error
}

func (o *output) Write(b []byte) (int, error) {
	_, _ = o.hash.Write(b) // never fails
	n, err := o.to.Write(b)
	o.size += int64(n)
	o.err = cmp.Or(o.err, err)
	return n, err
}

// writer writes a backup. The backup is unusable once out.err is set.
type writer struct {
	out    *output
	tar    *tar.Writer
	buffer []byte
}

func newWriter(to io.Writer) *writer {
	out := &output{to: bufio.NewWriterSize(to, bufferSize), hash: sha256.New()}
	w := &writer{out: out, tar: tar.NewWriter(out), buffer: make([]byte, bufferSize)}
	_ = w.entry(formatEntry, fmt.Appendf(nil, "%s%d\n", formatPrefix, Format)) // only fills the buffer
	return w
}

func (w *writer) entry(name string, content []byte) error {
	if err := w.tar.WriteHeader(header(name, int64(len(content)))); err != nil {
		return err
	}
	_, err := w.tar.Write(content)
	return err
}

func (w *writer) jsonEntry(name string, value any) error {
	text, err := json.MarshalIndent(value, "", "\t")
	if err != nil {
		return err
	}
	return w.entry(name, append(text, '\n'))
}

// section copies an export into the backup. If the export fails, section marks the partial copy as aborted and returns the error. The
// backup remains valid, and the section may be written again.
func (w *writer) section(s section, export io.Reader) error {
	err := w.copyEntries(s, export)
	if err == nil || w.out.err != nil {
		return err
	}
	if _, known := errors.AsType[*errs.Error](err); !known {
		err = errs.Wrap(errs.Unavailable, "backup.Create", err, "Reading the object was interrupted.")
	}
	return cmp.Or(w.entry(s.prefix()+abortedEntry, []byte(errs.From(err).Text()+"\n")), err)
}

func (w *writer) copyEntries(s section, export io.Reader) error {
	for entries := tar.NewReader(export); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(io.Discard, export) // the last read may still fail
			return err
		}
		if err != nil {
			return err
		}
		if err := w.tar.WriteHeader(header(s.prefix()+h.Name, h.Size)); err != nil {
			return err
		}
		n, err := io.CopyBuffer(w.tar, entries, w.buffer)
		if err != nil {
			_, _ = io.CopyN(w.tar, zeros{}, h.Size-n) // keeps the tar file valid; out.err reports a failure
			return err
		}
	}
}

// zeros is an endless stream of zero bytes.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// close writes the manifest and the checksum, then sets m.Size.
func (w *writer) close(m *Manifest) error {
	if err := w.jsonEntry(manifestEntry, m); err != nil {
		return err
	}
	if err := w.tar.Flush(); err != nil {
		return err
	}
	if _, err := w.out.Write(trailer(w.out.hash.Sum(nil))); err != nil {
		return err
	}
	m.Size = w.out.size
	return w.out.to.Flush()
}
