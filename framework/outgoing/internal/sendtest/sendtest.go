// Package sendtest holds the helpers that the tests of requests and emails share.
package sendtest

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"mime"
	"mime/multipart"
	"net/textproto"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Files maps file names to contents.
type Files map[string]string

// Open implements outgoing.FileSource.
func (f Files) Open(_ context.Context, name string) (string, io.ReadCloser, error) {
	content, ok := f[name]
	if !ok {
		return "", nil, errs.New(errs.NotFound, "", "no such file")
	}
	return storage.Hash([]byte(content)), io.NopCloser(strings.NewReader(content)), nil
}

// RandomBytes returns n reproducible random bytes.
func RandomBytes(n int) string {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return string(b)
}

// ThroughJSON encodes v as JSON and decodes it again, as happens to a stored job across a restart.
func ThroughJSON[T any](t *testing.T, v T) (stored T) {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil || len(text) > 4096 {
		t.Fatalf("the job has %d bytes, %v", len(text), err)
	}
	if err := json.Unmarshal(text, &stored); err != nil {
		t.Fatal(err)
	}
	return stored
}

// DescribeParts describes a MIME entity, with its parts indented below it. Long content is replaced by its hash.
func DescribeParts(t *testing.T, header textproto.MIMEHeader, body io.Reader) []string {
	t.Helper()
	media, parameters, err := mime.ParseMediaType(header.Get("Content-Type"))
	if err == nil && strings.HasPrefix(media, "multipart/") {
		lines, r := []string{media}, multipart.NewReader(body, parameters["boundary"])
		for {
			part, err := r.NextPart()
			if errors.Is(err, io.EOF) {
				return lines
			}
			if err != nil {
				return append(lines, err.Error())
			}
			for _, line := range DescribeParts(t, part.Header, part) {
				lines = append(lines, "  "+line)
			}
		}
	}
	if header.Get("Content-Transfer-Encoding") == "base64" {
		body = base64.NewDecoder(base64.StdEncoding, body)
	}
	content, err := io.ReadAll(body)
	if err != nil {
		t.Error(err)
	}
	if len(content) > 100 {
		content = []byte(storage.Hash(content))
	}
	_, disposition, _ := mime.ParseMediaType(header.Get("Content-Disposition"))
	return []string{fmt.Sprintf("%s|%s|%s|%s", disposition["name"], disposition["filename"], header.Get("Content-Type"), content)}
}

// Part is one part of a multipart body.
type Part struct {
	Parameters map[string]string // of the Content-Disposition header
	Content    string
}

// ReadParts parses a multipart body.
func ReadParts(t *testing.T, contentType string, body io.Reader) (parts []Part) {
	t.Helper()
	_, parameters, err := mime.ParseMediaType(contentType)
	if err != nil {
		t.Fatal(err)
	}
	for r := multipart.NewReader(body, parameters["boundary"]); ; {
		part, err := r.NextRawPart()
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF means that the body is truncated
			return parts
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(part)
		if err != nil {
			t.Fatal(err)
		}
		_, parameters, _ := mime.ParseMediaType(part.Header.Get("Content-Disposition")) // the text of an email has none
		parts = append(parts, Part{parameters, string(content)})
	}
}
