package api

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const storeScript = `
function GET() local names = {} for i, f in ipairs(files.list()) do names[i] = f.name end return table.concat(names, " ") end
function PUT() return json.encode(state.get("k", json.null)) end`

// trackingReader is a reader that records whether it was read.
type trackingReader struct {
	io.Reader
	wasRead atomic.Bool
}

func (r *trackingReader) Read(p []byte) (int, error) { r.wasRead.Store(true); return r.Reader.Read(p) }

// TestPutFileLeavesNothing checks that a refused file is not read, and that nothing is stored if an upload fails or is too
// large, or if the object is deleted mid-upload.
func TestPutFileLeavesNothing(t *testing.T) {
	s := open(t, "a.lua", storeScript, "lib/m.lua", "return 1")
	h := s.Handler.(*frontend)
	if _, _, err := filesOf(h).storeFile(t.Context(), model.FileChange{Object: "a", Name: "there"}, strings.NewReader("x")); err != nil {
		t.Fatal(err)
	}
	for what, c := range map[string]struct {
		file model.FileChange
		kind errs.Kind
	}{
		"no object":     {model.FileChange{Object: "none", Name: "f"}, errs.NotFound},
		"a module":      {model.FileChange{Object: "lib_m", Name: "f"}, errs.NotFound},
		"no name":       {model.FileChange{Object: "a"}, errs.Invalid},
		"a path":        {model.FileChange{Object: "a", Name: "../f"}, errs.Invalid},
		"invalid type":  {model.FileChange{Object: "a", Name: "f", Type: "a\nb"}, errs.Invalid},
		"existing file": {model.FileChange{Object: "a", Name: "there", IfAbsent: true}, errs.Precondition},
		"missing file":  {model.FileChange{Object: "a", Name: "f", IfMatch: model.Any}, errs.Precondition},
	} {
		r := &trackingReader{Reader: strings.NewReader("x")}
		_, _, err := filesOf(h).storeFile(t.Context(), c.file, r)
		wantKind(t, what, err, c.kind, "")
		if r.wasRead.Load() {
			t.Errorf("%s: the file was read", what)
		}
	}
	broken := errors.New("broken")
	failing := io.MultiReader(strings.NewReader("x"), iotest.ErrReader(broken))
	if _, _, err := filesOf(h).storeFile(t.Context(), model.FileChange{Object: "a", Name: "f"}, failing); !errors.Is(err, broken) {
		t.Errorf("a reader's error became %v", err)
	}
	h.Kernel.Limits.File = 10 // safe, because no call is running
	full := strings.NewReader("0123456789")
	if _, _, err := filesOf(h).storeFile(t.Context(), model.FileChange{Object: "a", Name: "full"}, full); err != nil {
		t.Errorf("a file at the limit: %v", err)
	}
	_, _, err := filesOf(h).storeFile(t.Context(), model.FileChange{Object: "a", Name: "f"}, zeros{})
	wantKind(t, "endless file", err, errs.TooLarge, "file_too_large")

	arriving, going := io.Pipe()
	begun, done := make(chan struct{}), make(chan error, 1)
	go func() {
		_, _, err := filesOf(h).storeFile(t.Context(), model.FileChange{Object: "a", Name: "late"}, arriving)
		done <- err
	}()
	go func() { _, _ = io.WriteString(going, "begin"); close(begun) }()
	<-begun
	if err := h.Sources.Delete(t.Context(), "a", ""); err != nil {
		t.Fatal(err)
	}
	_ = going.Close()
	wantKind(t, "deleted object", <-done, errs.NotFound, "")
	list, err := h.Store.Files(t.Context(), storage.FilesQuery{Object: "a", Limit: 10})
	if err != nil || len(list) > 0 {
		t.Errorf("got the files %v and the error %v, want neither", list, err)
	}
	_, _, err = filesOf(h).listFiles(t.Context(), storage.FilesQuery{Object: "a"})
	wantKind(t, "listing a deleted object", err, errs.NotFound, "")
}

// TestListFiles checks listing files in pages of any size, and looking up a file by its exact name.
func TestListFiles(t *testing.T) {
	s := open(t, "a.lua", storeScript)
	h := s.Handler.(*frontend)
	names := []string{"a", "a b", "ab", "b"}
	for _, name := range names {
		f := model.FileChange{Object: "a", Name: name, Type: "text/plain"}
		if _, _, err := filesOf(h).storeFile(t.Context(), f, strings.NewReader(name)); err != nil {
			t.Fatal(err)
		}
	}
	s.wantBody("a", strings.Join(names, " "))
	for _, c := range []struct {
		q    storage.FilesQuery
		want string
		more bool
	}{
		{storage.FilesQuery{}, "a,a b,ab,b", false}, {storage.FilesQuery{Limit: 4}, "a,a b,ab,b", false},
		{storage.FilesQuery{Limit: 3}, "a,a b,ab", true},
		{storage.FilesQuery{Prefix: "a", Limit: 3}, "a,a b,ab", false},
		{storage.FilesQuery{After: "a b", Limit: storage.MaxPage}, "ab,b", false},
		{storage.FilesQuery{Prefix: "c"}, "", false},
	} {
		c.q.Object = "a"
		page, more, err := filesOf(h).listFiles(t.Context(), c.q)
		var got []string
		for _, f := range page {
			if f.Hash != storage.Hash([]byte(f.Name)) || f.Size != int64(len(f.Name)) || f.Type != "text/plain" || f.Time.IsZero() {
				t.Errorf("unexpected file %+v", f)
			}
			got = append(got, f.Name)
		}
		if err != nil || strings.Join(got, ",") != c.want || more != c.more {
			t.Errorf("%+v: got %q, more %v, %v; want %q, %v", c.q, got, more, err, c.want, c.more)
		}
	}
	if f, err := filesOf(h).statFile(t.Context(), "a", "a"); err != nil || f.Name != "a" || f.Size != 1 {
		t.Errorf("statFile: got %+v, %v", f, err)
	}
	_, err := filesOf(h).statFile(t.Context(), "a", "a ")
	wantKind(t, "prefix of a name", err, errs.NotFound, "no_such_file")
	if err := filesOf(h).removeFile(t.Context(), model.FileChange{Object: "a", Name: "ab"}); err != nil {
		t.Fatal(err)
	}
	s.wantBody("a", "a a b b")
}

// TestStoreValue checks that keys and values are validated, and stored in the same form as when a script writes them.
func TestStoreValue(t *testing.T) {
	s := open(t, "a.lua", storeScript)
	h := s.Handler.(*frontend)
	set := func(key, value string) error {
		_, err := stateOf(h).storeValue(t.Context(), model.StateChange{Object: "a", Key: key, Value: []byte(value)}, "")
		return err
	}
	if err := set("k", ` { "b" : 1.0, "a" : [ ] } `); err != nil {
		t.Fatal(err)
	}
	r, err := h.Kernel.Invoke(t.Context(), model.Call{Object: "a", Method: "PUT"})
	if err != nil || string(r.Body) != `{"a":[],"b":1}` {
		t.Errorf("the script reads %q, %v", r.Body, err)
	}
	wantKind(t, "no value", set("k", ""), errs.Invalid, "bad_json")
	wantKind(t, "truncated value", set("k", "["), errs.Invalid, "bad_json")
	wantKind(t, "a number that loses digits", set("k", "1e300"), errs.Refused, "bad_value")
	wantKind(t, "a large value", set("k", `"`+strings.Repeat("x", 256<<10)+`"`), errs.TooLarge, "value_limit")
	wantKind(t, "no key", set("", "1"), errs.Invalid, "bad_key")
	wantKind(t, "a reserved key", set("\x00a", "1"), errs.Invalid, "bad_key")
	wantKind(t, "a key that is not UTF-8", set("\xff", "1"), errs.Invalid, "bad_key")
	wantKind(t, "a long key", set(strings.Repeat("k", storage.MaxKey+1), "1"), errs.TooLarge, "key_limit")
	_, err = stateOf(h).storeValue(t.Context(), model.StateChange{Object: "none", Key: "k", Value: []byte("1")}, "")
	wantKind(t, "no object", err, errs.NotFound, "")
	wantKind(t, "no object", stateOf(h).removeValue(t.Context(), model.StateChange{Object: "none", Key: "k"}), errs.NotFound, "")
	wantKind(t, "no key", stateOf(h).removeValue(t.Context(), model.StateChange{Object: "a", Key: "none"}), errs.NotFound, "no_such_key")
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

// wantKind checks the kind of err and, unless code is empty, its code.
func wantKind(t *testing.T, what string, err error, kind errs.Kind, code string) {
	t.Helper()
	if e := errs.From(err); e == nil || e.Kind != kind || code != "" && e.CodeOf() != code {
		t.Errorf("%s: got %v, want %v %q", what, err, kind, code)
	}
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

// TestReadFile checks that a file is opened only if it still has the expected hash.
func TestReadFile(t *testing.T) {
	h := open(t, "a.lua", storeScript).Handler.(*frontend)
	if _, _, err := filesOf(h).storeFile(t.Context(), model.FileChange{Object: "a", Name: "f"}, strings.NewReader("content")); err != nil {
		t.Fatal(err)
	}
	hash := storage.Hash([]byte("content"))
	read := func(object id.Object, name, hash string, from int64) (string, io.Closer, error) {
		r, err := filesOf(h).openFile(t.Context(), object, name, hash, from)
		if err != nil {
			return "", nil, err
		}
		b, err := io.ReadAll(r)
		return string(b), r, err
	}
	wantCode := func(what string, err error, code string) {
		t.Helper()
		if errs.From(err).CodeOf() != code {
			t.Errorf("%s: got %v, want %s", what, err, code)
		}
	}
	got, first, err := read("a", "f", hash, 3)
	if got != "tent" || err != nil {
		t.Errorf("got %q, %v; want the file from offset 3", got, err)
	}
	_, _, err = read("a", "f", storage.Hash([]byte("other")), 0)
	wantCode("another hash", err, "file_changed")
	_, _, err = read("a", "g", hash, 0)
	wantCode("another name", err, "file_changed")
	_, _, err = read("b", "f", hash, 0)
	wantCode("another object", err, "not_found")
	_, _, err = read("a", "f", hash, 8)
	wantCode("an offset past the end", err, "bad_offset")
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

// TestReservedKeys checks that operators can neither read nor change the reserved keys in an object's state.
func TestReservedKeys(t *testing.T) {
	h := open(t, "a.lua", `
function POST() state.set("k", 1) for n = 1, 3 do schedule.after(3600, "f", nil, { name = "job " .. n }) end end
function f() end`).Handler.(*frontend)
	operator := id.Caller{Roles: []string{id.RoleOperator}}
	if _, err := h.Kernel.Invoke(t.Context(), model.Call{Object: "a", Method: "POST", Caller: operator}); err != nil {
		t.Fatal(err)
	}
	stored, err := h.Sources.Store.State(t.Context(), storage.StateQuery{Object: "a", Prefix: keyspace.Reserved, Limit: 9})
	if err != nil || len(stored.Items) != 3+4 { // the jobs, the start of the history, history.JobsKey and two changes
		t.Fatal(stored, err)
	}
	key := stored.Items[0].Key
	for _, q := range []model.StateQuery{
		{}, {Prefix: keyspace.Reserved}, {Prefix: key, Limit: 1}, {After: key}, {Prefix: keyspace.Reserved, After: key},
	} {
		q.Object = "a"
		page, more, err := h.Kernel.State(t.Context(), q)
		if len(page) > 1 || len(page) == 1 && page[0].Key != "k" || more || err != nil {
			t.Errorf("%+v: got %+v %v %v", q, page, more, err)
		}
	}
	_, err = stateOf(h).storeValue(t.Context(), model.StateChange{Object: "a", Key: key, Value: []byte("1")}, "")
	wantKind(t, "setting a job's key", err, errs.Invalid, "bad_key")
	err = stateOf(h).removeValue(t.Context(), model.StateChange{Object: "a", Key: key})
	wantKind(t, "deleting a job's key", err, errs.Invalid, "bad_key")
	m, err := h.Sources.Reader.Metadata(t.Context(), operator, "a")
	if err != nil || strings.Join(m.Keys, " ") != "k" {
		t.Errorf("the metadata has the keys %q, %v", m.Keys, err)
	}
	l, err := h.Jobs.ObjectJobs(t.Context(), "a")
	if err != nil || l.Waiting != 3 || l.Jobs[0].Name != "job 1" {
		t.Errorf("got %+v, %v; want 3 waiting jobs", l, err)
	}
}

func filesOf(f *frontend) fileHandler  { return bound[fileHandler](f, nil) }
func stateOf(f *frontend) stateHandler { return bound[stateHandler](f, nil) }
