package filecache_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/dbbasic/station/framework/api/filecache"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// cacheSize has room for three files of the largest size, but not for four.
const (
	cacheSize = 1 << 20
	largest   = cacheSize / 4
)

// rig is a cache with a count of the reads from storage.
type rig struct {
	*filecache.Cache
	t     *testing.T
	dir   string
	log   bytes.Buffer
	reads atomic.Int64
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, dir: t.TempDir()}
	r.Cache = filecache.New(r.dir, cacheSize, slog.New(slog.NewTextHandler(&r.log, nil)))
	return r
}

func (r *rig) request(object id.Object, name, content string) filecache.Request {
	return filecache.Request{
		Object: object,
		File:   &storage.File{Name: name, Size: int64(len(content)), Hash: storage.Hash([]byte(content))},
		Open: func() (io.ReadCloser, error) {
			r.reads.Add(1)
			return io.NopCloser(strings.NewReader(content)), nil
		},
	}
}

// download gets a file and checks its content. It reports whether the cache had to read the file.
func (r *rig) download(object id.Object, name, content string) (missed bool) {
	r.t.Helper()
	before := r.reads.Load()
	got := r.Get(r.t.Context(), r.request(object, name, content))
	if got == nil {
		r.t.Fatalf("there is no copy of %s", name)
	}
	defer got.Release()
	if b, err := os.ReadFile(got.Path); err != nil || string(b) != content {
		r.t.Fatalf("the copy of %s holds %.20q, %v", name, b, err)
	}
	return r.reads.Load() > before
}

func (r *rig) wantFiles(want int) {
	r.t.Helper()
	if all, err := os.ReadDir(r.dir); err != nil || len(all) != want {
		r.t.Errorf("the folder holds %d files (%v), want %d", len(all), err, want)
	}
}

func TestCopiesFollowTheContent(t *testing.T) {
	r := newRig(t)
	if !r.download("a", "f", "one") || r.download("a", "f", "one") {
		t.Error("want a miss and then a hit")
	}
	if !r.download("a", "f", "two") || !r.download("b", "f", "two") {
		t.Error("other content and another object must miss")
	}
	r.wantFiles(2)
	r.Clear()
	r.wantFiles(0)
}

func TestCompressedOnce(t *testing.T) {
	r := newRig(t)
	content := strings.Repeat("text ", 10_000)
	q := r.request("a", "f", content)
	q.Gzip = true
	for range 3 {
		got := r.Get(t.Context(), q)
		packed, _ := os.ReadFile(got.Path)
		unpacked, err := gzip.NewReader(bytes.NewReader(packed))
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(unpacked); err != nil || string(b) != content || got.Size != int64(len(packed)) || got.Size > 1000 {
			t.Errorf("got %d bytes from a copy of %d, %v", len(b), got.Size, err)
		}
		got.Release()
	}
	if n := r.reads.Load(); n != 1 {
		t.Errorf("the file was read %d times", n)
	}
	r.download("a", "f", content)
	r.Forget("a", "f")
	r.wantFiles(0)
}

func TestLeastRecentlyUsedIsEvicted(t *testing.T) {
	r := newRig(t)
	content := strings.Repeat("x", largest)
	for _, name := range []string{"a", "b", "c", "a", "d"} {
		r.download("o", name, content)
	}
	r.wantFiles(3)
	if r.download("o", "a", content) || !r.download("o", "b", content) {
		t.Error("want b to be evicted instead of a")
	}
	if r.Get(t.Context(), r.request("o", "large", content+"x")) != nil {
		t.Error("a file above a quarter of the cache has a copy")
	}
	for i := range 200 {
		r.download("o", fmt.Sprint(i), "")
	}
	r.wantFiles(cacheSize / (16 << 10))
}

// TestCopiesInUseStay checks that downloads in progress keep their copies, and count toward the limit even after a deletion.
func TestCopiesInUseStay(t *testing.T) {
	r := newRig(t)
	content := strings.Repeat("x", largest)
	var held []*filecache.Copy
	for _, name := range []string{"a", "b", "c"} {
		held = append(held, r.Get(t.Context(), r.request("o", name, content)))
	}
	r.ForgetObject("o")
	if r.Get(t.Context(), r.request("o", "a", content)) != nil {
		t.Error("got a deleted copy, or one beyond the limit")
	}
	r.wantFiles(3)
	for _, c := range held {
		c.Release()
	}
	r.wantFiles(0)
	r.download("o", "d", content)
}

func TestFailuresLeaveNothing(t *testing.T) {
	r := newRig(t)
	broken := errors.New("broken")
	for name, open := range map[string]func() (io.ReadCloser, error){
		"not requested": nil,
		"missing":       func() (io.ReadCloser, error) { return nil, broken },
		"short":         func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("con")), nil },
		"corrupt": func() (io.ReadCloser, error) {
			return io.NopCloser(io.MultiReader(strings.NewReader("content"), iotest.ErrReader(broken))), nil
		},
	} {
		q := r.request("o", "f", "content")
		q.Open = open
		if r.Get(t.Context(), q) != nil {
			t.Errorf("%s: got a copy", name)
		}
		r.wantFiles(0)
	}
	r.download("o", "f", "content")
}

func TestDamagedFolder(t *testing.T) {
	r := newRig(t)
	for _, damage := range []func(string) error{os.Remove, func(path string) error { return os.Truncate(path, 1) }} {
		r.download("o", "f", "content")
		paths, _ := filepath.Glob(filepath.Join(r.dir, "*"))
		if err := damage(paths[0]); err != nil {
			t.Fatal(err)
		}
		if r.Get(t.Context(), r.request("o", "f", "content")) != nil {
			t.Error("got a damaged copy")
		}
	}
	if err := os.Remove(r.dir); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if r.Get(t.Context(), r.request("o", "f", "content")) != nil {
			t.Error("got a copy without a folder")
		}
	}
	if n := strings.Count(r.log.String(), "cannot write to the file cache"); n != 1 {
		t.Errorf("got %d warnings, want 1:\n%s", n, &r.log)
	}
}

// TestReplacedFolder checks that the cache does not use a folder that another user may control.
func TestReplacedFolder(t *testing.T) {
	r := newRig(t)
	if err := errors.Join(os.Rename(r.dir, r.dir+"-old"), os.Mkdir(r.dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	if r.Get(t.Context(), r.request("o", "f", "content")) != nil || !strings.Contains(r.log.String(), "the folder was replaced") {
		t.Errorf("want a warning instead of a copy:\n%s", &r.log)
	}
	r.wantFiles(0)
}

// TestDuringAFill checks that concurrent requests share one read, that they can stop waiting, and that a deletion is not missed.
func TestDuringAFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		q, resume := r.request("o", "f", "content"), make(chan struct{})
		open := q.Open
		q.Open = func() (io.ReadCloser, error) {
			<-resume
			return open()
		}
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() { r.Get(t.Context(), q).Release() })
		}
		synctest.Wait()
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if r.Get(canceled, q) != nil {
			t.Error("got an unfinished copy")
		}
		r.Forget("o", "f")
		close(resume)
		all.Wait()
		if n := r.reads.Load(); n != 1 {
			t.Errorf("the file was read %d times", n)
		}
		r.wantFiles(0)
	})
}

// TestConcurrentUse checks that a copy in use always has its content, and that no room is lost.
func TestConcurrentUse(t *testing.T) {
	r, random := newRig(t), testenv.Rand(t)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 200 {
				name, content := fmt.Sprint(random.IntN(12)), strings.Repeat(fmt.Sprint(random.IntN(2)), largest/3)
				got := r.Get(t.Context(), r.request("o", name, content))
				if random.IntN(4) == 0 {
					r.Forget("o", name)
				}
				if got == nil {
					continue
				}
				if b, err := os.ReadFile(got.Path); err != nil || string(b) != content {
					t.Errorf("a copy in use holds %.20q, %v", b, err)
				}
				got.Release()
			}
		})
	}
	all.Wait()
	r.Clear()
	for _, name := range []string{"a", "b", "c"} {
		r.download("o", name, strings.Repeat("x", largest))
	}
	r.wantFiles(3)
}
