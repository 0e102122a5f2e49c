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

// importTraces matches what an import under another ID changes: its note in the history, the number of keys, and the versions' paths.
var importTraces = regexp.MustCompile(`(?m)^(.*past\+@|keys\t).*\n| path=.*`)

// parts returns the entries of an archive, except object.tsv, which identifies the commit.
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
		if h.Name != "object.tsv" {
			all[h.Name] = importTraces.ReplaceAllString(string(text), "")
		}
	}
	return all
}

// TestImportKilled kills the storage plugin, and then the kernel, in the middle of an import. The import must leave nothing behind, and
// the next import must succeed.
func TestImportKilled(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	if err := os.WriteFile(filepath.Join(scripts, "awkward.lua"), []byte(awkward), 0o600); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	s.Fetch(http.MethodPost, "/objects/awkward", nil, http.StatusNoContent)
	whole := s.Fetch(http.MethodGet, "/api/objects/awkward/export", nil, http.StatusOK)
	c := stationtest.NewClient(t)
	for _, victim := range []string{"storage", "kernel"} {
		w, result := beginImport(s, c, "half", whole[:len(whole)-2048]) // everything but the last 2 KiB
		stationtest.Until(t, "the import runs", func() bool {
			select {
			case err := <-result:
				t.Fatalf("the import returned before the upload was complete: %v", err)
			default:
			}
			return importRuns(s, c, "half")
		})
		if storage := s.PluginPID("storage-tsv"); victim == "kernel" {
			s.Kill()
		} else if err := syscall.Kill(storage, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		} else {
			stationtest.Until(t, "the storage plugin has restarted", func() bool {
				p := s.PluginPID("storage-tsv")
				return p != 0 && p != storage
			})
		}
		_ = w.CloseWithError(errors.New("client disconnected"))
		if err := <-result; err == nil {
			t.Errorf("the import succeeded although the %s was killed", victim)
		}
		if victim == "kernel" {
			s = stationtest.LaunchIn(t, work)
		}
		stationtest.Until(t, "the station is ready", func() bool {
			return stationtest.Get(t.Context(), c, s.URL+"/health/ready").Status == http.StatusOK
		})
		s.Fetch(http.MethodGet, "/objects/half", nil, http.StatusNotFound)
	}
	s.Fetch(http.MethodPut, "/api/objects/half/import", bytes.NewReader(whole), http.StatusOK)
	if d := cmp.Diff(parts(t, whole), parts(t, s.Fetch(http.MethodGet, "/api/objects/half/export", nil, http.StatusOK))); d != "" {
		t.Errorf("the next import (-want +got):\n%s", d)
	}
	s.Shutdown()
}

// beginImport starts an import and sends begun, the first part of an archive. The caller writes the rest to w. The result channel
// receives nil if the import succeeds.
func beginImport(s *stationtest.Station, c *http.Client, object string, begun []byte) (w *io.PipeWriter, result <-chan error) {
	r, w := io.Pipe()
	failed := make(chan error, 1)
	go func() {
		defer r.Close() //nolint:errcheck // closing a pipe cannot fail
		req, err := http.NewRequest(http.MethodPut, s.URL+"/api/objects/"+object+"/import", r)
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

// importRuns reports whether the object is being imported, which it detects by trying to delete the object.
func importRuns(s *stationtest.Station, c *http.Client, object string) bool {
	s.T.Helper()
	req, err := http.NewRequest(http.MethodDelete, s.URL+"/api/objects/"+object+"", nil)
	if err != nil {
		s.T.Fatal(err)
	}
	res, err := c.Do(req)
	if err != nil {
		s.T.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }() // nothing to do if closing fails
	b, err := io.ReadAll(res.Body)
	return err == nil && strings.Contains(string(b), "import_in_progress")
}
