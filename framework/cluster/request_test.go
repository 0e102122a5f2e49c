package cluster

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

func TestRequest(t *testing.T) {
	t.Parallel()
	a := found(t)
	a.join()
	a.until("they reach each other", a.reaches("station2"))
	if active := a.Active(); !slices.Equal(active, []id.Station{"station2"}) {
		t.Errorf("%q are active", active)
	}
	var echo []byte
	if err := a.Request(t.Context(), "station2", "/test/echo", []byte("\x00\xff"), &echo); err != nil || string(echo) != "station1 \x00\xff" {
		t.Errorf("bytes come back as %q, %v", echo, err)
	}
	var length int
	if err := a.Request(t.Context(), "station2", "/test/length", "four", &length); err != nil || length != len(`"four"`) {
		t.Errorf("the length of a JSON text is %d, %v", length, err)
	}
	if err := a.Request(t.Context(), "station2", "/test/echo", []byte{}, &echo); !errs.Is(err, errs.Conflict) {
		t.Errorf("an error of the question comes as %v", err)
	}
	if err := a.Request(t.Context(), "station2", "/test/other", "", &echo); !errs.Is(err, errs.Unavailable) {
		t.Errorf("a question that nobody answers gives %v", err)
	}
	if err := a.Request(t.Context(), "station3", "/test/echo", "", &echo); !errs.Is(err, errs.NotFound) {
		t.Errorf("a question to nobody gives %v", err)
	}
}

func TestFetch(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	content := bytes.Repeat([]byte("0123456789abcdef"), 1<<17)
	b.response(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/objects/album@station2/files/empty" {
			return
		}
		if r.URL.Path != "/api/objects/album@station2/files/a & b.jpg" {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write(content)
	}, nil)
	a.until("they reach each other", a.reaches("station2"))
	f, err := a.Fetch(t.Context(), "station2", "album", "a & b.jpg", storage.Hash(content))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, content) {
		t.Errorf("%d of %d bytes come, %v", len(got), len(content), err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	if f, err = a.Fetch(t.Context(), "station2", "album", "a & b.jpg", storage.Hash(nil)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(f); err == nil {
		t.Error("other bytes are taken for the file")
	}
	if f, err = a.Fetch(t.Context(), "station2", "album", "a & b.jpg", storage.Hash(content)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil { // before it is read
		t.Error(err)
	}
	if f, err = a.Fetch(t.Context(), "station2", "album", "empty", storage.Hash(nil)); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(f); err != nil || len(got) != 0 {
		t.Errorf("of an empty file come %d bytes, %v", len(got), err)
	}
	if _, err = a.Fetch(t.Context(), "station2", "album", "b", storage.Hash(content)); !errs.Is(err, errs.NotFound) {
		t.Errorf("a file that is not there gives %v", err)
	}
	if _, err = a.Fetch(t.Context(), "station3", "album", "b", storage.Hash(content)); !errs.Is(err, errs.NotFound) {
		t.Errorf("a station that is not there gives %v", err)
	}
}
