// This test has its own folder because it imports the kernel. Next to the internal tests, it would make "go test" compile the kernel again.

package integration_test

import (
	"bytes"
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	storagetsv "github.com/dbbasic/station/plugins/storage-tsv"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// startMember starts the kernel of a cluster member on storage-tsv.
func startMember(t *testing.T, name id.Station, folder string, replicate func([]storage.Commit)) *kernel.Dispatcher {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	files := storagetsv.New(log, "")
	if err := files.Configure(t.Context(), plugin.Config{Station: name, DataDir: folder}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := files.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return kerneltest.Start(t, kernel.Options{
		Station: name, Store: kerneltest.Store{Queued: &storagetest.Queued{Storage: files}},
		Replicate: replicate, StartEpoch: func(context.Context, id.Object) error { return nil },
	})
}

// folderContains reports whether any file below a folder contains a string.
func folderContains(t *testing.T, folder, text string) (found bool) {
	t.Helper()
	synctest.Wait()
	err := filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		found = found || bytes.Contains(content, []byte(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestErasureLeavesTheDataFolder checks that a day after a script erases a key, its values are gone from the files of the home and its
// replica.
func TestErasureLeavesTheDataFolder(t *testing.T) {
	script, err := luahost.Compile([]byte(`
function PUT() state.set("ada", "first secret") state.set("bob", "only deleted") end
function PATCH() state.set("ada", "second secret") end
function DELETE() state.erase("ada") state.delete("bob") end`))
	if err != nil {
		t.Fatal(err)
	}
	folders := []string{t.TempDir(), t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		sent := make(chan []storage.Commit, 1)
		home := startMember(t, "s1", folders[0], func(commits []storage.Commit) { sent <- commits })
		replica := startMember(t, "s2", folders[1], nil)
		home.Serve("club", kernel.Source{Version: 1, Program: kerneltest.Program{Lua: script}})
		home.Open("club", 1)
		var head lineage.CommitID
		call := func(method string) {
			if _, err := home.Invoke(t.Context(), model.Call{Object: "club", Method: method}); err != nil {
				t.Fatal(err)
			}
			if err := replica.ApplyCommit(t.Context(), "club", head, (<-sent)[0]); err != nil {
				t.Fatal(err)
			}
			tip, err := home.Tip(t.Context(), "club")
			if err != nil {
				t.Fatal(err)
			}
			head = tip.CommitID()
			time.Sleep(2 * time.Minute)
		}
		call("PUT")
		call("PATCH")
		for _, folder := range folders {
			if !folderContains(t, folder, "first secret") {
				t.Fatal("the value is not in the files, so the test proves nothing")
			}
		}
		call("DELETE")
		time.Sleep(24*time.Hour - 2*time.Minute)
		for i, folder := range folders {
			if erased, deleted := folderContains(t, folder, "secret"), folderContains(t, folder, "only deleted"); erased || !deleted {
				t.Errorf("station %d: erased value found = %t, deleted value found in the history = %t", i+1, erased, deleted)
			}
		}
	})
}
