package observe_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/server"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// bench is a kernel without plugins, whose storage in memory outlives a restart.
type bench struct {
	*server.Server
	t      *testing.T
	dir    string // of the scripts
	memory *storagetest.Memory
	down   atomic.Bool          // storage takes no changes
	before atomic.Pointer[hook] // of each batch of commits, see storagetest.Memory.OnCommit
}

type hook func([]storage.Commit) error

func (b *bench) hook(_ context.Context, batch []storage.Commit) error {
	if f := b.before.Load(); f != nil {
		return (*f)(batch)
	}
	return nil
}

type store struct {
	*storagetest.Queued
	b *bench
}

func (s store) Up() bool { return !s.b.down.Load() }

type noPlugins struct{}

func (noPlugins) Plugins() []pluginhost.Status                { return nil }
func (noPlugins) Reports(context.Context) []pluginhost.Report { return nil }

var operator = id.Caller{Roles: []string{id.RoleOperator}}

// newBench gives a folder with scripts, given as path and text, and starts.
func newBench(t *testing.T, files ...string) *bench {
	t.Helper()
	b := &bench{t: t, dir: t.TempDir(), memory: storagetest.NewMemory()}
	b.memory.OnCommit = b.hook
	for i := 0; i < len(files); i += 2 {
		b.save(files[i], files[i+1])
		b.must(os.Chtimes(b.path(files[i]), time.Time{}, time.Now().Add(-scriptdir.Quiet))) // a station waits for files that were just written
	}
	b.start()
	t.Cleanup(func() { b.Close() })
	return b
}

func (b *bench) start() {
	b.t.Helper()
	c := server.Config{Station: "s1", Version: "test", Log: slog.New(slog.NewTextHandler(b.t.Output(), nil))}
	scripts, err := scriptdir.OpenFolder(b.dir, c.Log)
	b.must(err)
	s := store{&storagetest.Queued{Storage: b.memory.Open(b.t, plugin.Config{Station: "s1", DataDir: "d"})}, b}
	b.Server, err = server.Open(context.Background(), c, scripts, s, noPlugins{})
	b.must(err)
}

func (b *bench) restart() {
	b.t.Helper()
	b.Close()
	b.memory.Crash()
	b.start()
}

func (b *bench) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) path(name string) string { return filepath.Join(b.dir, name) }

// save replaces a file as most editors do.
func (b *bench) save(name, text string) {
	b.t.Helper()
	b.must(os.MkdirAll(filepath.Dir(b.path(name)), 0o755))
	b.must(os.WriteFile(b.path(name)+"~", []byte(text), 0o644))
	b.must(os.Rename(b.path(name+"~"), b.path(name)))
}

// put saves a text as a call over HTTP does.
func (b *bench) put(object id.Object, text string) error {
	_, err := b.Sources.Publish(b.t.Context(), sources.Publication{Object: object, Text: []byte(text)})
	return err
}

func (b *bench) kill(object id.Object) error {
	return b.Sources.Delete(b.t.Context(), object, "")
}

// answer gives what GET of an object answers, or its error's code.
func (b *bench) answer(object id.Object) string {
	r, err := b.Kernel.Invoke(b.t.Context(), model.Call{Object: object, Method: "GET", Caller: operator})
	if err != nil {
		return errs.From(err).CodeOf()
	}
	return string(r.Body)
}

func (b *bench) expect(object id.Object, want string) {
	b.t.Helper()
	b.until(fmt.Sprintf("%s answers %q", object, want), func() bool { return b.answer(object) == want })
}

func (b *bench) until(what string, ok func() bool) {
	b.t.Helper()
	for end := time.Now().Add(testenv.Patience); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("this did not happen: %s", what)
		}
	}
}

// returns is a script whose GET answers a text.
func returns(text string) string { return fmt.Sprintf("function GET() return %q end", text) }

const broken = "local x = 1\nfunction GET( end"

// fails wants an error of a kind and a code, empty for the kind's own.
func fails(t *testing.T, what string, err error, kind errs.Kind, code string) {
	t.Helper()
	if e := errs.From(err); e == nil || e.Kind != kind || code != "" && e.CodeOf() != code {
		t.Errorf("%s: %v, want %v %q", what, err, kind, code)
	}
}
