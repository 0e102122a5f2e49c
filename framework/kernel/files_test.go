package kernel_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// drive is a script that applies the file operations listed in the query and then returns the resulting files.
const drive = `
local function seen()
  local all = {}
  for _, f in ipairs(files.list()) do
    all[#all + 1] = f.name .. "=" .. (f.size < 100 and files.get(f.name) or f.size)
    assert(files.exists(f.name) and files.stat(f.name).hash == f.hash)
  end
  return table.concat(all, " ")
end
function GET() return seen() end
function HEAD() local f = files.stat("a") return f and f.name or "none" end
function POST(request, call)
  for op in string.gmatch(request.ops or "", "%S+") do
    local name, value = string.match(op, "(.-)=(.*)")
    if not name then files.delete(op)
    elseif string.sub(value, 1, 1) == "#" then files.put(name, string.rep("x", tonumber(string.sub(value, 2))))
    elseif string.sub(value, 1, 1) == "@" then files.put(name, call.files[string.sub(value, 2)])
    else files.put(name, value, "text/plain") end
  end
  state.set("ops", request.ops)
  local now = seen()
  if request.how == "fail" then fail(409, "no_way", "not today") end
  if request.how == "bug" then error("broken") end
  return now
end
function PUT(request) return files.response(request.name) end`

// uploadSpy records the uploads that were created and dropped, and can block writes.
type uploadSpy struct {
	storage.Storage
	mu      sync.Mutex
	made    []string
	dropped []string
	hold    chan struct{} // if not nil, WriteFile blocks on this channel
	writing chan struct{} // receives a value when WriteFile starts to wait
}

func (w *uploadSpy) WriteFile(ctx context.Context, o id.Object, r io.Reader) (storage.Upload, error) {
	if w.hold != nil {
		w.writing <- struct{}{}
		select {
		case <-w.hold:
		case <-ctx.Done():
			return storage.Upload{}, errs.Wrap(errs.Unavailable, "", ctx.Err(), "The upload was canceled.")
		}
	}
	u, err := w.Storage.WriteFile(ctx, o, r)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.made = append(w.made, u.ID)
	return u, err
}

func (w *uploadSpy) DropUpload(ctx context.Context, o id.Object, upload string) error {
	w.mu.Lock()
	w.dropped = append(w.dropped, upload)
	w.mu.Unlock()
	return w.Storage.DropUpload(ctx, o, upload)
}

// left returns the uploads that were created and not dropped, in order.
func (w *uploadSpy) left() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.made), func(u string) bool { return slices.Contains(w.dropped, u) })
}

func newDrive(t *testing.T, limits kernel.Limits, hooks func(*storagetest.Memory)) (*station, *uploadSpy) {
	t.Helper()
	s := newStation(t, limits, hooks)
	w := &uploadSpy{Storage: s.disk.Storage}
	s.disk.Storage = w
	s.put(t, "d", drive)
	return s, w
}

// ops applies file operations and returns the response body.
func (s *station) ops(ops, how string) (string, error) {
	r, err := s.call("d", "POST", model.Field{Name: "ops", Value: ops}, model.Field{Name: "how", Value: how})
	return string(r.Body), err
}

func (s *station) mustOps(t *testing.T, ops, want string) {
	t.Helper()
	if got, err := s.ops(ops, ""); err != nil || got != want {
		t.Fatalf("%s: %q, %v; want %q", ops, got, err, want)
	}
}

func (s *station) mustSee(t *testing.T, want string) {
	t.Helper()
	if r, err := s.call("d", "GET"); err != nil || string(r.Body) != want {
		t.Fatalf("the files are %q, %v; want %q", r.Body, err, want)
	}
}

// TestFileChanges checks that a call sees its own file changes, and that later calls see those changes regardless of
// whether the object is warm or cold.
func TestFileChanges(t *testing.T) {
	s, w := newDrive(t, kernel.DefaultLimits(), nil)
	s.mustSee(t, "")
	s.mustOps(t, "b=two a=one", "a=one b=two")
	s.mustOps(t, "a=1 a=11 c=3 b c", "a=11")
	s.mustOps(t, "none", "a=11")
	s.mustOps(t, "x=new x", "a=11")
	s.mustSee(t, "a=11")
	r, err := s.call("d", "PUT", model.Field{Name: "name", Value: "a"})
	if err != nil || r.File == nil || r.File.Size != 2 || r.File.Hash != storage.Hash([]byte("11")) || r.Body != nil {
		t.Errorf("files.response returned %+v with file %+v, %v", r, r.File, err)
	}
	if left := w.left(); len(left) != 3 { // two uploads from the first call, plus the final content of file "a"
		t.Errorf("remaining uploads = %v, want 3 of %v", left, w.made)
	}
	stored, err := s.disk.Files(t.Context(), storage.FilesQuery{Object: "d", Limit: 10, Tombstones: true})
	if err != nil || len(stored) != 2 || stored[0].Type != "text/plain" || stored[0].Stamp.Station != "s1" ||
		!stored[1].Deleted || stored[1].Name != "b" {
		t.Errorf("storage has %+v, %v; want a and the tombstone of b", stored, err)
	}
	cold := reopen(t, s)
	cold.mustSee(t, "a=11")
	cold.mustOps(t, "a", "")
}

// reopen returns a new station on the same storage.
func reopen(t *testing.T, s *station) *station {
	t.Helper()
	n := &station{disk: s.disk, Dispatcher: kerneltest.Start(t, kernel.Options{Store: s.disk, Limits: s.Limits})}
	n.put(t, "d", drive)
	return n
}

// TestFailedCallChangesNoFile checks that a failed call changes no file and leaves no upload behind.
func TestFailedCallChangesNoFile(t *testing.T) {
	s, w := newDrive(t, kernel.DefaultLimits(), nil)
	s.mustOps(t, "a=old b=old", "a=old b=old")
	for _, how := range []string{"fail", "bug"} {
		if _, err := s.ops("a=new b c=new c=newer d=1 d", how); err == nil {
			t.Fatalf("%s succeeded", how)
		}
		s.mustSee(t, "a=old b=old")
		reopen(t, s).mustSee(t, "a=old b=old")
		s.put(t, "caller", `function POST(request) return select(2, objects.call("d", "POST", request)) end`)
		r, err := s.call("caller", "POST", field("ops", "a=new c=new"), field("how", how))
		if err != nil || string(r.Body) == "200" {
			t.Fatalf("nested %s: got %q, %v; want an error status", how, r.Body, err)
		}
		if left := w.left(); len(left) != 2 {
			t.Errorf("%s: remaining uploads = %v, want 2", how, left)
		}
	}
	s.mustOps(t, "c=3", "a=old b=old c=3")
}

// TestFileOfAPendingCommit checks that a file read returns only after the commit that wrote the file is durable.
func TestFileOfAPendingCommit(t *testing.T) {
	g := newGate()
	s, _ := newDrive(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	g.verdict <- nil
	s.mustOps(t, "a=old", "a=old")
	await(t, g.entered)
	write := s.start("d", "POST", model.Field{Name: "ops", Value: "a=new b=2"})
	await(t, g.entered)
	look, read := s.start("d", "HEAD"), s.start("d", "GET")
	select {
	case o := <-look:
		t.Fatalf("files.stat returned %q before the file was durable", o.result.Body)
	case o := <-read:
		t.Fatalf("files.get returned %q before the file was durable", o.result.Body)
	case <-time.After(50 * time.Millisecond):
	}
	g.verdict <- nil
	for _, c := range []<-chan outcome{write, read} {
		if o := await(t, c); o.err != nil || string(o.result.Body) != "a=new b=2" {
			t.Errorf("%q, %v", o.result.Body, o.err)
		}
	}
	if o := await(t, look); o.err != nil {
		t.Error(o.err)
	}
}

// TestFailedCommitOfFiles checks that a rejected commit leaves the files unchanged and drops its uploads.
func TestFailedCommitOfFiles(t *testing.T) {
	g := newGate()
	s, w := newDrive(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	g.verdict <- nil
	s.mustOps(t, "a=old", "a=old")
	await(t, g.entered)
	write := s.start("d", "POST", model.Field{Name: "ops", Value: "a=new b=2"})
	await(t, g.entered)
	testenv.Until(t, "the write has left the mailbox", func() bool { return !s.Busy("d") })
	read := s.start("d", "GET")
	testenv.Until(t, "the read waits", func() bool { return s.Busy("d") })
	g.verdict <- errs.New(errs.Unavailable, "", "disk full")
	for _, c := range []<-chan outcome{write, read} {
		if o := await(t, c); errs.From(o.err).HTTPStatus() != 503 {
			t.Errorf("%q, %v; want a 503", o.result.Body, o.err)
		}
	}
	g.verdict <- nil
	s.mustSee(t, "a=old")
	if left := w.left(); len(left) != 1 {
		t.Errorf("remaining uploads = %v, want only that of the first call", left)
	}
}

// TestFilesHoldNoSlot checks that other objects' scripts run while a script waits for storage.
func TestFilesHoldNoSlot(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.VMs = 1
	s, w := newDrive(t, limits, nil)
	s.put(t, "c", counter)
	w.hold, w.writing = make(chan struct{}), make(chan struct{})
	write := s.start("d", "POST", model.Field{Name: "ops", Value: "a=1"})
	await(t, w.writing)
	if got := s.mustCount(t, "c", "GET"); got != 1 {
		t.Errorf("count = %d, want 1", got)
	}
	close(w.hold)
	if o := await(t, write); o.err != nil || string(o.result.Body) != "a=1" {
		t.Errorf("%q, %v", o.result.Body, o.err)
	}
}

// TestFileWriteTimeout checks that a slow file write fails only the call that made the write.
func TestFileWriteTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := kernel.DefaultLimits()
		limits.Time = time.Second
		s, w := newDrive(t, limits, nil)
		w.hold, w.writing = make(chan struct{}), make(chan struct{}, 1)
		_, err := s.ops("a=1", "")
		wantTimeout(t, err)
		close(w.hold)
		s.mustSee(t, "")
	})
}

func TestFileLimits(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.File, limits.Files, limits.FileCount = 1000, 2500, 4
	s, w := newDrive(t, limits, nil)
	refused := func(ops, code string) {
		t.Helper()
		_, err := s.ops(ops, "")
		if e := errs.From(err); e == nil || e.Kind != errs.Limit || e.Code != code {
			t.Errorf("%s: got %v, want %s", ops, err, code)
		}
	}
	s.mustOps(t, "a=#1000", "a=1000")
	refused("b=#1001", "file_limit")
	s.mustOps(t, "a=#1000 b=#1000", "a=1000 b=1000")
	s.mustOps(t, "c=#500", "a=1000 b=1000 c=500")
	refused("d=#1", "files_limit")
	refused("c=#501", "files_limit")
	s.mustOps(t, "c d=#500", "a=1000 b=1000 d=500")
	refused("a=#900 a=#900 a=#900", "files_limit") // the limit also applies to the bytes that one call writes
	s.mustOps(t, "a=1 b=1 c=1 d=1", "a=1 b=1 c=1 d=1")
	refused("e=1", "file_count_limit")
	s.mustOps(t, "a=2 b b=3 c e=1", "a=2 b=3 d=1 e=1")
	limits.Staged = 3 * (256 + 1 + 10 + 64)
	s, _ = newDrive(t, limits, nil)
	refused("a=1 a=1 a=1 a=1 a=1", "staged_limit")
	s.mustOps(t, "a=1 a=1", "a=1")
	if len(w.left()) > 20 {
		t.Errorf("rejected calls left the uploads %v", w.left())
	}
}

// upload stages content the way a transport plugin does.
func (s *station) upload(t *testing.T, field, content string) model.Uploaded {
	t.Helper()
	u, err := s.disk.WriteFile(t.Context(), "d", strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	return model.Uploaded{Field: field, Name: field + ".txt", Type: "text/css", Size: u.Size, Upload: u.ID}
}

func (s *station) send(object id.Object, ops, how string, uploads ...model.Uploaded) (string, error) {
	r, err := s.Invoke(context.Background(), model.Call{Object: object, Method: "POST", RequestID: "r1", Uploads: uploads,
		Query: []model.Field{{Name: "ops", Value: ops}, {Name: "how", Value: how}}})
	return string(r.Body), err
}

// TestUploads checks that uploads stored by a call become files, and that all other uploads are dropped no matter how the call ends.
func TestUploads(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.File = 50
	s, w := newDrive(t, limits, nil)
	one, two := s.upload(t, "one", "first"), s.upload(t, "two", "second")
	got, err := s.send("d", "a=@one b=@one a=@one", "", one, two)
	if err != nil || got != "a=first b=first" {
		t.Fatalf("%q, %v", got, err)
	}
	s.mustSee(t, "a=first b=first")
	if !slices.Contains(w.dropped, two.Upload) || slices.Contains(w.dropped, one.Upload) {
		t.Errorf("dropped %v, want the second of %v", w.dropped, w.made)
	}
	for name, send := range map[string]func(u model.Uploaded) error{
		"a failed call":     func(u model.Uploaded) error { _, err := s.send("d", "a=@u", "fail", u); return err },
		"an unknown object": func(u model.Uploaded) error { _, err := s.send("none", "a=@u", "", u); return err },
		"a replaced upload": func(u model.Uploaded) error { _, err := s.send("d", "c=@u c=3 c", "", u); return err },
		"a cycle": func(u model.Uploaded) error {
			_, err := s.Invoke(t.Context(), model.Call{Object: "d", Method: "POST", Chain: []id.Object{"d"}, Uploads: []model.Uploaded{u}})
			return err
		},
		"an unused upload": func(u model.Uploaded) error { _, err := s.send("d", "", "", u); return err },
		"a wrong method": func(u model.Uploaded) error {
			_, err := s.Invoke(t.Context(), model.Call{Object: "d", Method: "PATCH", Uploads: []model.Uploaded{u}})
			return err
		},
		"a canceled call": func(u model.Uploaded) error {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			_, err := s.Invoke(ctx, model.Call{Object: "d", Method: "POST", Uploads: []model.Uploaded{u}})
			return err
		},
	} {
		u := s.upload(t, "u", "third")
		err := send(u)
		if (err == nil) != (name == "a replaced upload" || name == "an unused upload") {
			t.Errorf("%s: %v", name, err)
		}
		if !slices.Contains(w.dropped, u.Upload) {
			t.Errorf("%s left its upload", name)
		}
		s.mustSee(t, "a=first b=first")
	}
	large := s.upload(t, "u", strings.Repeat("x", 51))
	large.Size = 1 // the kernel must not trust the size reported by the transport
	if _, err := s.send("d", "a=@u", "", large); errs.From(err).CodeOf() != "file_limit" {
		t.Errorf("oversized upload: got %v, want file_limit", err)
	}
	for what, u := range map[string]model.Uploaded{"a used upload": one, "no upload": {Field: "one", Upload: "9-9"}} {
		if _, err := s.send("d", "c=@one", "", u); errs.From(err).CodeOf() != "upload_lost" || errs.From(err).HTTPStatus() != 503 {
			t.Errorf("%s: got %v, want upload_lost", what, err)
		}
	}
	s.mustSee(t, "a=first b=first")
}

// TestManyFiles checks that all files survive a restart, even if the file listing spans several pages.
func TestManyFiles(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Time, limits.MaxTime = time.Minute, time.Minute // writing a thousand files takes seconds on a busy machine
	s, _ := newDrive(t, limits, nil)
	var ops, want []string
	for i := range storage.MaxPage + 5 {
		ops = append(ops, fmt.Sprintf("f%04d=%d", i, i%10))
	}
	want = ops
	s.mustOps(t, strings.Join(ops, " "), strings.Join(want, " "))
	reopen(t, s).mustSee(t, strings.Join(want, " "))
}

// mismatchedStore returns files whose hashes do not match the hashes in the file listing.
type mismatchedStore struct{ storage.Storage }

func (o mismatchedStore) ReadFile(ctx context.Context, object id.Object, name string, from int64) (storage.File, io.ReadCloser, error) {
	f, r, err := o.Storage.ReadFile(ctx, object, name, from)
	f.Hash = storage.Hash([]byte("other"))
	return f, r, err
}

// TestFileHashMismatch checks that a script never receives content that does not match the file's metadata.
func TestFileHashMismatch(t *testing.T) {
	s, _ := newDrive(t, kernel.DefaultLimits(), nil)
	s.mustOps(t, "a=1", "a=1")
	s.disk.Storage = mismatchedStore{s.disk.Storage}
	_, err := s.call("d", "GET")
	wantKind(t, err, errs.Corrupt)
}
