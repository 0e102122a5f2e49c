//go:build slow || external || browser || soak

package limits_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// awkward puts special characters and edge cases in every kind of field.
const awkward = `function POST()
  state.set("tab\tnew\nline\\", {a = "\0\r\n\t\\", b = json.array()})
  state.set("ü\226\128\168", "") state.set("gone", 1) state.set("number", 0.1)
  log.warning("a\tb\nc\\ \0 ü", {["field\t\n"] = "\r\\n", n = 1})
  log.info("")
  files.put("name ü.txt", "one\r\n\0\255")
  files.put("empty", "") files.put("gone", "x")
end
function DELETE() state.delete("gone") files.delete("gone") log.error("deleted") end
function GET() return tostring(state.get("number")) end`

// importTraces matches what a restore under another ID changes: its note in the history, the number of keys, and the versions' paths.
var importTraces = regexp.MustCompile(`(?m)^(.*past\+@|keys\t).*\n| path=.*`)

// parts returns the entries of the only object in a backup, except object.tsv, which identifies the commit.
func parts(t *testing.T, archive []byte) map[string]string {
	t.Helper()
	all := map[string]string{}
	for r := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		if path := strings.SplitN(h.Name, "/", 3); len(path) == 3 && path[2] != "object.tsv" {
			all[path[2]] = importTraces.ReplaceAllString(string(text), "")
		}
	}
	return all
}

// TestRestoreKilled kills the storage plugin, and then the kernel, in the middle of a restore. The restore must leave nothing behind, and
// the next restore must succeed.
func TestRestoreKilled(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	if err := os.WriteFile(filepath.Join(scripts, "awkward.lua"), []byte(awkward), 0o600); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	s.Fetch(http.MethodPost, "/objects/awkward", nil, http.StatusNoContent)
	s.Fetch(http.MethodPut, "/api/objects/awkward/files/large", bytes.NewReader(make([]byte, 5<<20)), http.StatusCreated)
	whole := s.Fetch(http.MethodGet, "/api/backup/awkward", nil, http.StatusOK)
	isStaged := func() bool {
		found, _ := filepath.Glob(filepath.Join(work, "data/files/station.internal.*/*-0")) // the pattern is valid
		return len(found) > 0
	}
	c := stationtest.NewClient(t)
	for _, victim := range []string{"storage", "kernel"} {
		w, result := beginRestore(s, c, "half", whole[:len(whole)-2048]) // everything but the last 2 KiB
		testenv.Until(t, "a part of the backup is staged", func() bool {
			select {
			case err := <-result:
				t.Fatalf("the restore returned before the upload was complete: %v", err)
			default:
			}
			return isStaged()
		})
		if storage := s.PluginPID("storage-tsv"); victim == "kernel" {
			s.Kill()
		} else if err := syscall.Kill(storage, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		} else {
			testenv.Until(t, "the storage plugin has restarted", func() bool {
				p := s.PluginPID("storage-tsv")
				return p != 0 && p != storage
			})
		}
		_ = w.CloseWithError(errors.New("client disconnected"))
		if err := <-result; err == nil {
			t.Errorf("the restore succeeded although the %s was killed", victim)
		}
		if victim == "kernel" {
			s = stationtest.LaunchIn(t, work)
		}
		testenv.Until(t, "the station is ready", func() bool {
			return stationtest.Get(t.Context(), c, s.URL+"/health/ready").Status == http.StatusOK
		})
		s.Fetch(http.MethodGet, "/objects/half", nil, http.StatusNotFound)
		testenv.Until(t, "the staged part is deleted", func() bool { return !isStaged() })
	}
	s.Restore("?as=half", bytes.NewReader(whole))
	if d := cmp.Diff(parts(t, whole), parts(t, s.Fetch(http.MethodGet, "/api/backup/half", nil, http.StatusOK))); d != "" {
		t.Errorf("the next restore (-want +got):\n%s", d)
	}
	s.Shutdown()
}

// beginRestore starts a restore and sends begun, the first part of a backup. The caller writes the rest to w. The result channel
// receives nil if the station accepts the backup.
func beginRestore(s *stationtest.Station, c *http.Client, object string, begun []byte) (w *io.PipeWriter, result <-chan error) {
	r, w := io.Pipe()
	failed := make(chan error, 1)
	go func() {
		defer r.Close() //nolint:errcheck // closing a pipe cannot fail
		req, err := http.NewRequest(http.MethodPut, s.URL+"/api/restore?as="+object, r)
		if err != nil {
			failed <- err
			return
		}
		res, err := c.Do(req)
		if err == nil {
			_ = res.Body.Close() // only the status matters
			if res.StatusCode >= 400 {
				err = errors.New(res.Status)
			}
		}
		failed <- err
	}()
	_, _ = w.Write(begun) // a failure is reported through result
	return w, failed
}
