package storagetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// TestPluginExitsMidStream checks that neither side mistakes a partial file for a complete one if the plugin exits.
func TestPluginExitsMidStream(t *testing.T) {
	s := newSubject(t, t, maker(NewMemory()))
	s.must(s.make("a", 1, withFiles(s.put("f", s.upload(strings.Repeat("x", 20<<20))))))
	impl := &watched{Storage: s.Storage, began: make(chan struct{}), wrote: make(chan error, 1)}
	client, disconnect := connect(t, impl)
	_, r, err := client.ReadFile(t.Context(), "a", "f", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(r, make([]byte, 10)); err != nil {
		t.Fatal(err)
	}
	sent := 0
	_, err = client.WriteFile(t.Context(), "a", readerFunc(func(b []byte) (int, error) {
		sent += len(b)
		if sent > 1<<20 {
			<-impl.began
			disconnect()
		}
		return len(b), nil
	}))
	if !errs.Is(err, errs.Unavailable) {
		t.Errorf("WriteFile: got %v, want errs.Unavailable", err)
	}
	if err := <-impl.wrote; err == nil {
		t.Error("the plugin accepted a truncated file")
	}
	if _, err := io.ReadAll(r); !errs.Is(err, errs.Unavailable) {
		t.Errorf("reading: got %v, want errs.Unavailable", err)
	}
}

// TestCallerCancelsMidStream checks that, after a cancellation, the plugin stores nothing and closes the file that it
// was reading.
func TestCallerCancelsMidStream(t *testing.T) {
	s := newSubject(t, t, maker(NewMemory()))
	s.must(s.make("a", 1, withFiles(s.put("f", s.upload(strings.Repeat("x", 20<<20))))))
	impl := &watched{Storage: s.Storage, began: make(chan struct{}), wrote: make(chan error, 1), closed: make(chan struct{})}
	client := Connect(t, impl)
	ctx, cancel := context.WithCancel(t.Context())
	_, r, err := client.ReadFile(ctx, "a", "f", 0)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	_, err = client.WriteFile(ctx, "a", readerFunc(func(b []byte) (int, error) {
		n++
		if n == 3 {
			<-impl.began // an earlier cancellation would never reach WriteFile
			cancel()
			return 0, ctx.Err()
		}
		return len(b), nil
	}))
	if err == nil {
		t.Error("WriteFile succeeded although it was canceled")
	}
	if err := <-impl.wrote; err == nil {
		t.Error("the plugin accepted a truncated file")
	}
	select {
	case <-impl.closed:
	case <-time.After(time.Minute):
		t.Error("the plugin's reader was not closed")
	}
	if _, err := io.ReadAll(r); err == nil {
		t.Error("a canceled reader returned the whole file")
	}
}

// watched reports how the plugin's side of a stream ended.
type watched struct {
	storage.Storage
	began  chan struct{} // closed when WriteFile is called
	wrote  chan error
	closed chan struct{}
}

func (w *watched) WriteFile(ctx context.Context, o id.Object, r io.Reader) (storage.Upload, error) {
	close(w.began)
	u, err := w.Storage.WriteFile(ctx, o, r)
	w.wrote <- err
	return u, err
}

func (w *watched) ReadFile(ctx context.Context, o id.Object, name string, from int64) (storage.File, io.ReadCloser, error) {
	f, r, err := w.Storage.ReadFile(ctx, o, name, from)
	return f, &watchedReader{r, w}, err
}

type watchedReader struct {
	io.ReadCloser
	w *watched
}

func (r *watchedReader) Close() error {
	if r.w.closed != nil {
		close(r.w.closed)
	}
	return r.ReadCloser.Close()
}

// TestShortFileOverGRPC checks that the RPC layer detects a plugin whose reader ends early.
func TestShortFileOverGRPC(t *testing.T) {
	s := newSubject(t, t, maker(NewMemory()))
	s.must(s.make("a", 1, withFiles(s.put("f", s.upload("content")))))
	_, r, err := Connect(t, cutFiles{s.Storage, 1}).ReadFile(t.Context(), "a", "f", 0)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := io.ReadAll(r); !errs.Is(err, errs.Corrupt) {
		t.Errorf("got %q, %v; want errs.Corrupt", b, err)
	}
}

func TestReadChunk(t *testing.T) {
	broken := errors.New("broken")
	for what, c := range map[string]struct {
		r    io.Reader
		n    int
		end  bool
		want error
	}{
		"EOF":         {strings.NewReader("abc"), 3, true, nil},
		"full chunk":  {strings.NewReader("abcdef"), 4, false, nil},
		"error":       {failing(2, broken), 2, false, broken},
		"truncated":   {failing(2, io.ErrUnexpectedEOF), 2, false, io.ErrUnexpectedEOF},
		"wrapped EOF": {failing(2, errs.Wrap(errs.Peer, "", io.EOF, "gone")), 2, false, io.EOF},
		"no progress": {readerFunc(func([]byte) (int, error) { return 0, nil }), 0, false, io.ErrNoProgress},
	} {
		n, end, err := storage.ReadChunk(c.r, make([]byte, 4))
		if n != c.n || end != c.end || !errors.Is(err, c.want) || (err == nil) != (c.want == nil) {
			t.Errorf("%s: got %d, %v, %v; want %d, %v, %v", what, n, end, err, c.n, c.end, c.want)
		}
	}
}

// cutFiles drops the last byte of a file's content, but reports the original size and hash. If the threshold is at least
// 1 MiB, only files larger than the threshold are affected.
type cutFiles struct {
	storage.Storage
	above int64
}

func (f cutFiles) ReadFile(ctx context.Context, o id.Object, name string, from int64) (storage.File, io.ReadCloser, error) {
	g, r, err := f.Storage.ReadFile(ctx, o, name, from)
	if err == nil && (g.Size > f.above || f.above < 1<<20 && g.Size > 0) {
		b, _ := io.ReadAll(r)
		r = io.NopCloser(bytes.NewReader(b[:len(b)-1]))
	}
	return g, r, err
}
