// Package logship implements log shipping: it records every change to a station's storage, and uploads the log to the S3 bucket that
// holds the station's backups. See DESIGN.md.
package logship

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/crypto/chacha20poly1305"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/storage"
)

// version is the first byte of a piece. It covers everything in this file, and the format of kernelside.EncodeCommits.
const version = 1

// maxPiece is the largest content of a piece, in bytes.
const maxPiece = 4 << 20

// piece is the name of one upload. The contents of a stream's pieces, concatenated, are a sequence of records.
type piece struct {
	stream string
	number int
	time   time.Time // the log is complete up to this time
	suffix string    // empty, partial or claim
}

const (
	partial = ".partial" // the piece ends in the middle of a change
	claim   = ".claim"   // the piece is empty, and announces that a restarted station continues the stream
)

func (p piece) String() string {
	return fmt.Sprintf("%s/%010d-%d%s", p.stream, p.number, p.time.UnixMicro(), p.suffix)
}

var pieceName = regexp.MustCompile(`^(\w+)/(\d{10})-(\d{1,18})(\.partial|\.claim)?$`)

func parsePiece(name string) (_ piece, ok bool) {
	match := pieceName.FindStringSubmatch(name)
	if match == nil {
		return piece{}, false
	}
	number, _ := strconv.Atoi(match[2]) // the pattern has validated both
	micros, _ := strconv.ParseInt(match[3], 10, 64)
	return piece{match[1], number, time.UnixMicro(micros).UTC(), match[4]}, true
}

// Span locates the pieces that were written during a backup. They make the backup consistent, so a recovery must replay at least those.
// The zero value means that the backup has no log.
type Span struct {
	Stream string    `json:"stream"`
	First  int       `json:"first"`
	Last   int       `json:"last"`
	Time   time.Time `json:"time"` // of the last piece; the earliest time that can be recovered from the backup
}

const spanFormat = "%d:%d:%d:%s"

// String returns the span in the form that ParseSpan reads.
func (s Span) String() string {
	return fmt.Sprintf(spanFormat, s.First, s.Last, s.Time.UnixMicro(), s.Stream)
}

// ParseSpan returns the zero value unless text is the result of Span.String.
func ParseSpan(text string) (s Span) {
	var micros int64
	if _, err := fmt.Sscanf(text, spanFormat, &s.First, &s.Last, &micros, &s.Stream); err != nil {
		return Span{}
	}
	s.Time = time.UnixMicro(micros).UTC()
	return s
}

var codec = sync.OnceValues(func() (*zstd.Encoder, *zstd.Decoder) { // only an invalid option causes an error
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxPiece), zstd.WithDecoderConcurrency(1))
	return e, d
})

const headerSize = 1 + chacha20poly1305.NonceSizeX

// seal returns the version, a nonce and the content, compressed with Zstandard and encrypted with XChaCha20-Poly1305. The piece's name is
// authenticated too, so pieces cannot be swapped.
func seal(key []byte, p piece, content []byte) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(key)
	if err != nil {
		return nil, err
	}
	header := [headerSize]byte{version}
	_, _ = rand.Read(header[1:]) // never fails
	encoder, _ := codec()
	return aead.Seal(header[:], header[1:], encoder.EncodeAll(content, nil), []byte(p.String())), nil
}

// unseal reverses seal. An error completes the sentence "The piece …".
func unseal(key []byte, p piece, sealed []byte) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(key)
	switch {
	case err != nil:
		return nil, errors.New("has no key")
	case len(sealed) < headerSize:
		return nil, errors.New("is missing, archived or truncated")
	case sealed[0] != version:
		return nil, fmt.Errorf("is damaged, or needs a newer station for its format %d", sealed[0])
	}
	packed, err := aead.Open(nil, sealed[1:headerSize], sealed[headerSize:], []byte(p.String()))
	if err != nil {
		return nil, errors.New("is damaged")
	}
	_, decoder := codec()
	content, err := decoder.DecodeAll(packed, nil)
	if err != nil {
		return nil, fmt.Errorf("cannot be decompressed (%w)", err)
	}
	return content, nil
}

// Kind is the type of a Record.
type Kind byte

// The kinds of records.
const (
	Commits Kind = iota + 1 // storage has accepted the Commits, which may be none
	Upload                  // Content is the upload Name of Object, which the next Commits use
	Import                  // Content is an archive that replaces Object
	File                    // Content replaces the file Name in the data folder
	NoFile                  // the file Name has been deleted
)

// Record is one change. It is encoded as the kind, the time in microseconds, and then the object, the name and the content, each after its
// length. The numbers are unsigned varints.
type Record struct {
	Kind    Kind
	Time    time.Time
	Object  id.Object
	Name    string
	Commits []storage.Commit
	Content io.Reader // valid until the next record is read
}

// appendHeader appends everything but the content, whose size is given in bytes.
func (r *Record) appendHeader(b []byte, size int64) []byte {
	b = binary.AppendUvarint(append(b, byte(r.Kind)), uint64(r.Time.UnixMicro()))
	b = append(binary.AppendUvarint(b, uint64(len(r.Object))), r.Object...)
	b = append(binary.AppendUvarint(b, uint64(len(r.Name))), r.Name...)
	return binary.AppendUvarint(b, uint64(size))
}

const maxName = 4096

var errMalformed = errors.New("the log has a malformed record")

// decoder reads records. After an error, its methods return zero values.
type decoder struct {
	in  *bufio.Reader
	err error
}

func (d *decoder) number(limit uint64) int64 {
	n, err := binary.ReadUvarint(d.in)
	if err != nil || n > limit || d.err != nil {
		d.err = errMalformed
		return 0
	}
	return int64(n)
}

func (d *decoder) bytes(limit uint64) []byte {
	b := make([]byte, d.number(limit))
	if _, err := io.ReadFull(d.in, b); err != nil {
		d.err = errMalformed
		return nil
	}
	return b
}

// decode calls visit with each record, until visit returns an error.
func decode(from io.Reader, visit func(Record) error) error {
	d := decoder{in: bufio.NewReader(from)}
	for {
		kind, err := d.in.ReadByte()
		if errors.Is(err, io.EOF) {
			return nil
		}
		content := &io.LimitedReader{R: d.in}
		r := Record{Kind: Kind(kind), Time: time.UnixMicro(d.number(math.MaxInt64)).UTC(), Content: content}
		r.Object = id.Object(d.bytes(maxName))
		r.Name = string(d.bytes(maxName))
		switch r.Kind {
		case Commits:
			r.Commits, err = kernelside.DecodeCommits(d.bytes(maxMemory))
		case Upload, Import, File, NoFile:
			content.N = d.number(math.MaxInt64)
		default:
			d.err = errMalformed
		}
		if err := cmp.Or(err, d.err); err != nil {
			return err
		}
		if err := visit(r); err != nil {
			return err
		}
		if _, err := io.CopyN(io.Discard, content, content.N); err != nil {
			return errMalformed
		}
	}
}
