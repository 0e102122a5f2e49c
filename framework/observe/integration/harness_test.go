// These tests have their own folder because they import package server. Next to the internal tests, they would make "go test" compile
// every package between the two again.

package integration_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/server"
	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// fixture is a station without plugins, whose in-memory storage survives a restart.
type fixture struct {
	*server.Server
	t      *testing.T
	dir    string // the scripts folder
	memory *storagetest.Memory
	disk   store
	down   atomic.Bool          // storage rejects changes
	before atomic.Pointer[hook] // called before each commit batch; see storagetest.Memory.OnCommit

	unwatched bool // a file watcher would keep a synctest bubble from ever being idle
}

type hook func([]storage.Commit) error

func (b *fixture) hook(_ context.Context, batch []storage.Commit) error {
	if f := b.before.Load(); f != nil {
		return (*f)(batch)
	}
	return nil
}

type store struct {
	*storagetest.Queued
	b *fixture
}

func (s store) Up() bool { return !s.b.down.Load() }

type noPlugins struct{}

func (noPlugins) Plugins() []pluginhost.Status                { return nil }
func (noPlugins) Reports(context.Context) []pluginhost.Report { return nil }

var operator = id.Caller{Roles: []string{id.RoleOperator}}

// newFixture starts a station with the given scripts, passed as alternating paths and sources.
func newFixture(t *testing.T, files ...string) *fixture {
	t.Helper()
	b := &fixture{t: t, dir: t.TempDir(), memory: storagetest.NewMemory()}
	b.memory.OnCommit = b.hook
	for i := 0; i < len(files); i += 2 {
		b.save(files[i], files[i+1])
		// Backdate the file, because the station waits for files that were just written.
		b.must(os.Chtimes(b.path(files[i]), time.Time{}, time.Now().Add(-scriptdir.Quiet)))
	}
	b.start()
	t.Cleanup(func() { b.Close() })
	return b
}

// newBubbleFixture starts a station without scripts for use with synctest.
func newBubbleFixture(t *testing.T) *fixture {
	t.Helper()
	b := &fixture{t: t, dir: t.TempDir(), memory: storagetest.NewMemory(), unwatched: true}
	b.memory.OnCommit = b.hook
	b.start()
	t.Cleanup(b.Close)
	return b
}

func (b *fixture) start() {
	b.t.Helper()
	o := server.Options{Version: "test", Log: slog.New(slog.NewTextHandler(b.t.Output(), nil))}
	c := &config.Config{Station: "s1", Limits: config.DefaultLimits()}
	c.Scripts, c.Watch = b.dir, !b.unwatched
	var err error
	s := store{&storagetest.Queued{Storage: b.memory.Open(b.t, plugin.Config{Station: "s1", DataDir: "d"})}, b}
	b.disk = s
	b.Server, err = server.Open(context.Background(), c, o, s, noPlugins{})
	b.must(err)
}

func (b *fixture) restart() {
	b.t.Helper()
	b.Close()
	b.memory.Crash()
	b.start()
}

func (b *fixture) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *fixture) path(name string) string { return filepath.Join(b.dir, name) }

// save replaces a file the way most editors do.
func (b *fixture) save(name, text string) {
	b.t.Helper()
	b.must(os.MkdirAll(filepath.Dir(b.path(name)), 0o755))
	b.must(os.WriteFile(b.path(name)+"~", []byte(text), 0o644))
	b.must(os.Rename(b.path(name+"~"), b.path(name)))
}

// put publishes a script the way the API does.
func (b *fixture) put(object id.Object, text string) error {
	_, err := b.Sources.Publish(b.t.Context(), sources.Publication{Object: object, Text: []byte(text)})
	return err
}

func (b *fixture) delete(object id.Object) error {
	return b.Sources.Delete(b.t.Context(), object, "")
}

// get calls GET on an object and returns the response body, or the error code.
func (b *fixture) get(object id.Object) string {
	r, err := b.Kernel.Invoke(b.t.Context(), model.Call{Object: object, Method: "GET", Caller: operator})
	if err != nil {
		return errs.From(err).CodeOf()
	}
	return string(r.Body)
}

func (b *fixture) expect(object id.Object, want string) {
	b.t.Helper()
	testenv.Until(b.t, fmt.Sprintf("%s returns %q", object, want), func() bool { return b.get(object) == want })
}

// returns builds a script whose GET returns text.
func returns(text string) string { return fmt.Sprintf("function GET() return %q end", text) }

const broken = "local x = 1\nfunction GET( end"

// wantError checks an error's kind and, if code is not empty, the error code.
func wantError(t *testing.T, what string, err error, kind errs.Kind, code string) {
	t.Helper()
	if e := errs.From(err); e == nil || e.Kind != kind || code != "" && e.CodeOf() != code {
		t.Errorf("%s: got %v, want %v %q", what, err, kind, code)
	}
}
