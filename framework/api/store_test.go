package api

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const keeps = `
function GET() local names = {} for i, f in ipairs(files.list()) do names[i] = f.name end return table.concat(names, " ") end
function PUT() return json.encode(state.get("k", json.null)) end`

// touched is a reader that knows whether anybody read.
type touched struct {
	io.Reader
	yes atomic.Bool
}

func (r *touched) Read(p []byte) (int, error) { r.yes.Store(true); return r.Reader.Read(p) }

// Nothing is read of a file that the object does not take, and nothing is left of one
// that ends early, is too large, or whose object goes while it arrives.
func TestPutFileLeavesNothing(t *testing.T) {
	s := open(t, "a.lua", keeps, "lib/m.lua", "return 1")
	h := s.Handler.(*listener)
	if _, _, err := h.storeFile(t.Context(), model.FileChange{Object: "a", Name: "there"}, strings.NewReader("x")); err != nil {
		t.Fatal(err)
	}
	for what, c := range map[string]struct {
		file model.FileChange
		kind errs.Kind
	}{
		"no object":        {model.FileChange{Object: "none", Name: "f"}, errs.NotFound},
		"a module":         {model.FileChange{Object: "lib_m", Name: "f"}, errs.NotFound},
		"no name":          {model.FileChange{Object: "a"}, errs.Invalid},
		"a path":           {model.FileChange{Object: "a", Name: "../f"}, errs.Invalid},
		"no type":          {model.FileChange{Object: "a", Name: "f", Type: "a\nb"}, errs.Invalid},
		"one that is":      {model.FileChange{Object: "a", Name: "there", IfAbsent: true}, errs.Precondition},
		"one that is none": {model.FileChange{Object: "a", Name: "f", IfMatch: model.Any}, errs.Precondition},
	} {
		r := &touched{Reader: strings.NewReader("x")}
		_, _, err := h.storeFile(t.Context(), c.file, r)
		fails(t, what, err, c.kind, "")
		if r.yes.Load() {
			t.Errorf("%s: the file was read", what)
		}
	}
	broken := errors.New("broken")
	if _, _, err := h.storeFile(t.Context(), model.FileChange{Object: "a", Name: "f"}, io.MultiReader(strings.NewReader("x"), iotest.ErrReader(broken))); !errors.Is(err, broken) {
		t.Errorf("a reader's error became %v", err)
	}
	h.Kernel.Limits.File = 10 // nobody runs
	if _, _, err := h.storeFile(t.Context(), model.FileChange{Object: "a", Name: "full"}, strings.NewReader("0123456789")); err != nil {
		t.Errorf("a file at the limit: %v", err)
	}
	_, _, err := h.storeFile(t.Context(), model.FileChange{Object: "a", Name: "f"}, zeros{})
	fails(t, "bytes without end", err, errs.TooLarge, "file_too_large")

	arriving, going := io.Pipe()
	begun, done := make(chan struct{}), make(chan error, 1)
	go func() {
		_, _, err := h.storeFile(t.Context(), model.FileChange{Object: "a", Name: "late"}, arriving)
		done <- err
	}()
	go func() { _, _ = io.WriteString(going, "begin"); close(begun) }()
	<-begun
	if err := h.Sources.Delete(t.Context(), "a", ""); err != nil {
		t.Fatal(err)
	}
	_ = going.Close()
	fails(t, "an object that went", <-done, errs.NotFound, "")
	list, err := h.Store.Files(t.Context(), storage.FilesQuery{Object: "a", Limit: 10})
	if err != nil || len(list) > 0 {
		t.Errorf("files %v, %v", list, err)
	}
	_, _, err = h.listFiles(t.Context(), storage.FilesQuery{Object: "a"})
	fails(t, "the files of no object", err, errs.NotFound, "")
}

// Files are listed in pages of any size, and one by its whole name.
func TestFilesOfAnObject(t *testing.T) {
	s := open(t, "a.lua", keeps)
	h := s.Handler.(*listener)
	names := []string{"a", "a b", "ab", "b"}
	for _, name := range names {
		if _, _, err := h.storeFile(t.Context(), model.FileChange{Object: "a", Name: name, Type: "text/plain"}, strings.NewReader(name)); err != nil {
			t.Fatal(err)
		}
	}
	s.wantBody("a", strings.Join(names, " "))
	for _, c := range []struct {
		q    storage.FilesQuery
		want string
		more bool
	}{
		{storage.FilesQuery{}, "a,a b,ab,b", false}, {storage.FilesQuery{Limit: 4}, "a,a b,ab,b", false}, {storage.FilesQuery{Limit: 3}, "a,a b,ab", true},
		{storage.FilesQuery{Prefix: "a", Limit: 3}, "a,a b,ab", false}, {storage.FilesQuery{After: "a b", Limit: storage.MaxPage}, "ab,b", false},
		{storage.FilesQuery{Prefix: "c"}, "", false},
	} {
		c.q.Object = "a"
		page, more, err := h.listFiles(t.Context(), c.q)
		var got []string
		for _, f := range page {
			if f.Hash != storage.Hash([]byte(f.Name)) || f.Size != int64(len(f.Name)) || f.Type != "text/plain" || f.Time.IsZero() {
				t.Errorf("the file %+v", f)
			}
			got = append(got, f.Name)
		}
		if err != nil || strings.Join(got, ",") != c.want || more != c.more {
			t.Errorf("%+v gives %q, more %v, %v; want %q, %v", c.q, got, more, err, c.want, c.more)
		}
	}
	if f, err := h.statFile(t.Context(), "a", "a"); err != nil || f.Name != "a" || f.Size != 1 {
		t.Errorf("one file is %+v, %v", f, err)
	}
	_, err := h.statFile(t.Context(), "a", "a ")
	fails(t, "a part of a name", err, errs.NotFound, "no_such_file")
	if err := h.removeFile(t.Context(), model.FileChange{Object: "a", Name: "ab"}); err != nil {
		t.Fatal(err)
	}
	s.wantBody("a", "a a b b")
}

// Values are checked before they have a turn, and stored as scripts store them.
func TestSetStateOfAnObject(t *testing.T) {
	s := open(t, "a.lua", keeps)
	h := s.Handler.(*listener)
	set := func(key, value string) error {
		_, err := h.storeValue(t.Context(), model.StateChange{Object: "a", Key: key, Value: []byte(value)})
		return err
	}
	if err := set("k", ` { "b" : 1.0, "a" : [ ] } `); err != nil {
		t.Fatal(err)
	}
	r, err := h.Kernel.Invoke(t.Context(), model.Call{Object: "a", Method: "PUT"})
	if err != nil || string(r.Body) != `{"a":[],"b":1}` {
		t.Errorf("the script reads %q, %v", r.Body, err)
	}
	fails(t, "no value", set("k", ""), errs.Invalid, "bad_json")
	fails(t, "half a value", set("k", "["), errs.Invalid, "bad_json")
	fails(t, "a number that loses digits", set("k", "1e300"), errs.Refused, "bad_value")
	fails(t, "a large value", set("k", `"`+strings.Repeat("x", 256<<10)+`"`), errs.TooLarge, "value_limit")
	fails(t, "no key", set("", "1"), errs.Invalid, "bad_key")
	fails(t, "a key of the station's own", set("\x00a", "1"), errs.Invalid, "bad_key")
	fails(t, "a key of no text", set("\xff", "1"), errs.Invalid, "bad_key")
	fails(t, "a long key", set(strings.Repeat("k", storage.MaxKey+1), "1"), errs.TooLarge, "key_limit")
	_, err = h.storeValue(t.Context(), model.StateChange{Object: "none", Key: "k", Value: []byte("1")})
	fails(t, "no object", err, errs.NotFound, "")
	fails(t, "no object", h.removeValue(t.Context(), model.StateChange{Object: "none", Key: "k"}), errs.NotFound, "")
	fails(t, "no key", h.removeValue(t.Context(), model.StateChange{Object: "a", Key: "none"}), errs.NotFound, "no_such_key")
	page, _, err := h.Kernel.State(t.Context(), model.StateQuery{Object: "a"})
	if err != nil || len(page) != 1 {
		t.Errorf("the state is %v, %v", page, err)
	}
	if err := set(strings.Repeat("k", storage.MaxKey), "1"); err != nil {
		t.Errorf("a key at its limit: %v", err)
	}
	home := h.Cluster.Placement(t.Context(), "a")
	if s, err := h.Kernel.Status("a"); err != nil || s.Running || !s.Warm || home.Station != "here" {
		t.Errorf("the status is %+v, %v", s, err)
	}
}

// fails wants an error of a kind and a code, empty for the kind's own.
func fails(t *testing.T, what string, err error, kind errs.Kind, code string) {
	t.Helper()
	if e := errs.From(err); e == nil || e.Kind != kind || code != "" && e.CodeOf() != code {
		t.Errorf("%s: %v, want %v %q", what, err, kind, code)
	}
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

// A file is read by its hash.
func TestReadFile(t *testing.T) {
	h := open(t, "a.lua", keeps).Handler.(*listener)
	if _, _, err := h.storeFile(t.Context(), model.FileChange{Object: "a", Name: "f"}, strings.NewReader("content")); err != nil {
		t.Fatal(err)
	}
	hash := storage.Hash([]byte("content"))
	read := func(object id.Object, name, hash string, from int64) (string, io.Closer, error) {
		r, err := h.openFile(t.Context(), object, name, hash, from)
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

// wantBody checks the response to an operator's GET of an object.
func (s *station) wantBody(object, want string) {
	s.t.Helper()
	s.do("GET", "/objects/"+object, "").want(s.t, 200, want)
}

// Operators neither see nor change the station's own keys with those of an object, however they ask.
func TestReservedKeys(t *testing.T) {
	h := open(t, "a.lua", `
function POST() state.set("k", 1) for n = 1, 3 do schedule.after(3600, "f", nil, { name = "job " .. n }) end end
function f() end`).Handler.(*listener)
	operator := id.Caller{Roles: []string{id.RoleOperator}}
	if _, err := h.Kernel.Invoke(t.Context(), model.Call{Object: "a", Method: "POST", Caller: operator}); err != nil {
		t.Fatal(err)
	}
	stored, err := h.Sources.Store.State(t.Context(), storage.StateQuery{Object: "a", Prefix: jobs.Reserved, Limit: 9})
	if err != nil || len(stored.Items) != 3 {
		t.Fatal(stored, err)
	}
	key := stored.Items[0].Key
	for _, q := range []model.StateQuery{{}, {Prefix: jobs.Reserved}, {Prefix: key, Limit: 1}, {After: key}, {Prefix: jobs.Reserved, After: key}} {
		q.Object = "a"
		page, more, err := h.Kernel.State(t.Context(), q)
		if len(page) > 1 || len(page) == 1 && page[0].Key != "k" || more || err != nil {
			t.Errorf("%+v gives %+v %v %v", q, page, more, err)
		}
	}
	_, err = h.storeValue(t.Context(), model.StateChange{Object: "a", Key: key, Value: []byte("1")})
	fails(t, "to set a job", err, errs.Invalid, "bad_key")
	fails(t, "to delete a job", h.removeValue(t.Context(), model.StateChange{Object: "a", Key: key}), errs.Invalid, "bad_key")
	m, err := h.Sources.Metadata(t.Context(), operator, "a")
	if err != nil || strings.Join(m.Keys, " ") != "k" {
		t.Errorf("the metadata has the keys %q, %v", m.Keys, err)
	}
	l, err := h.Jobs.ObjectJobs(t.Context(), "a")
	if err != nil || l.Waiting != 3 || l.Jobs[0].Name != "job 1" {
		t.Errorf("%+v %v", l, err)
	}
}
