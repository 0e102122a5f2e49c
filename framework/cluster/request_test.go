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
	a := bootstrap(t)
	a.join()
	a.until("the stations are connected", a.reaches("station2"))
	if active := a.Active(); !slices.Equal(active, []id.Station{"station2"}) {
		t.Errorf("Active() = %q, want station2", active)
	}
	var echo []byte
	err := a.Request(t.Context(), "station2", "/test/echo", []byte("\x00\xff"), &echo)
	if err != nil || string(echo) != "station1 \x00\xff" {
		t.Errorf("echo = %q, %v", echo, err)
	}
	var length int
	if err := a.Request(t.Context(), "station2", "/test/length", "four", &length); err != nil || length != len(`"four"`) {
		t.Errorf("length of the JSON request = %d, %v", length, err)
	}
	if err := a.Request(t.Context(), "station2", "/test/echo", []byte{}, &echo); !errs.Is(err, errs.Conflict) {
		t.Errorf("handler error: got %v, want Conflict", err)
	}
	if err := a.Request(t.Context(), "station2", "/test/other", "", &echo); !errs.Is(err, errs.Unavailable) {
		t.Errorf("unknown path: got %v, want Unavailable", err)
	}
	if err := a.Request(t.Context(), "station3", "/test/echo", "", &echo); !errs.Is(err, errs.NotFound) {
		t.Errorf("unknown station: got %v, want NotFound", err)
	}
}

func TestFetch(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	content := bytes.Repeat([]byte("0123456789abcdef"), 1<<17)
	b.override(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/objects/album@station2/files/empty" {
			return
		}
		if r.URL.Path != "/api/objects/album@station2/files/a & b.jpg" {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write(content)
	}, nil)
	a.until("the stations are connected", a.reaches("station2"))
	f, err := a.Fetch(t.Context(), "station2", "album", "a & b.jpg", storage.Hash(content))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, content) {
		t.Errorf("read %d of %d bytes, error %v", len(got), len(content), err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	if f, err = a.Fetch(t.Context(), "station2", "album", "a & b.jpg", storage.Hash(nil)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(f); err == nil {
		t.Error("content with the wrong hash was accepted")
	}
	if f, err = a.Fetch(t.Context(), "station2", "album", "a & b.jpg", storage.Hash(content)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil { // close without reading
		t.Error(err)
	}
	if f, err = a.Fetch(t.Context(), "station2", "album", "empty", storage.Hash(nil)); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(f); err != nil || len(got) != 0 {
		t.Errorf("empty file: read %d bytes, error %v", len(got), err)
	}
	if _, err = a.Fetch(t.Context(), "station2", "album", "b", storage.Hash(content)); !errs.Is(err, errs.NotFound) {
		t.Errorf("unknown file: got %v, want NotFound", err)
	}
	if _, err = a.Fetch(t.Context(), "station3", "album", "b", storage.Hash(content)); !errs.Is(err, errs.NotFound) {
		t.Errorf("unknown station: got %v, want NotFound", err)
	}
}
