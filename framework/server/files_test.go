package server

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

// A file is read by its hash.
func TestReadFile(t *testing.T) {
	h := newBench(t, "a.lua", returns("")).Host
	if _, _, err := h.PutFile(t.Context(), model.FileChange{Object: "a", Name: "f"}, strings.NewReader("content")); err != nil {
		t.Fatal(err)
	}
	hash := storage.Hash([]byte("content"))
	read := func(object id.Object, name, hash string, from int64) (string, io.Closer, error) {
		r, err := h.ReadFile(t.Context(), object, name, hash, from)
		if err != nil {
			return "", nil, err
		}
		b, err := io.ReadAll(r)
		return string(b), r, err
	}
	wantCode := func(what string, err error, code string) {
		t.Helper()
		if errs.From(err).CodeOf() != code {
			t.Errorf("%s gives %v, want %s", what, err, code)
		}
	}
	got, first, err := read("a", "f", hash, 3)
	if got != "tent" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	_, _, err = read("a", "f", storage.Hash([]byte("other")), 0)
	wantCode("another hash", err, "file_changed")
	_, _, err = read("a", "g", hash, 0)
	wantCode("another name", err, "file_changed")
	_, _, err = read("b", "f", hash, 0)
	wantCode("another object", err, "not_found")
	_, _, err = read("a", "f", hash, 8)
	wantCode("an offset behind the end", err, "bad_offset")
	_, second, err := read("a", "f", hash, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(first.Close(), first.Close(), second.Close()); err != nil {
		t.Error(err)
	}
}
