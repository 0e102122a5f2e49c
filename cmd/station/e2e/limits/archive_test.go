package limits_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// awkward is an object with something awkward in every field.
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

// parts are those of an archive, but for the one that says of which commit it is.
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
			all[h.Name] = string(text)
		}
	}
	return all
}

// TestImportKilled kills the storage, then the kernel, in the middle of an import:
// nothing is left of it, and the next one is whole.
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
		w, answer := beginImport(s, c, "half", whole[:len(whole)-2048]) // all but the end
		stationtest.Until(t, "the import runs", func() bool {
			select {
			case err := <-answer:
				t.Fatalf("the import was answered before its end: %v", err)
			default:
			}
			return importRuns(s, c, "half")
		})
		if storage := s.PluginPID("storage-tsv"); victim == "kernel" {
			s.Kill()
		} else if err := syscall.Kill(storage, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		} else {
			stationtest.Until(t, "the storage is started again", func() bool { p := s.PluginPID("storage-tsv"); return p != 0 && p != storage })
		}
		_ = w.CloseWithError(errors.New("the client goes away"))
		if err := <-answer; err == nil {
			t.Errorf("the import succeeded whose %s was killed", victim)
		}
		if victim == "kernel" {
			s = stationtest.LaunchIn(t, work)
		}
		stationtest.Until(t, "the station is ready", func() bool { return stationtest.Get(t.Context(), c, s.URL+"/health/ready").Status == http.StatusOK })
		s.Fetch(http.MethodGet, "/objects/half", nil, http.StatusNotFound)
	}
	s.Fetch(http.MethodPut, "/api/objects/half/import", bytes.NewReader(whole), http.StatusOK)
	if d := cmp.Diff(parts(t, whole), parts(t, s.Fetch(http.MethodGet, "/api/objects/half/export", nil, http.StatusOK))); d != "" {
		t.Errorf("the import that followed (-exported +then):\n%s", d)
	}
	s.Shutdown()
}

// beginImport sends an archive of which begun is the first part, and whose rest is
// what is written to w. The answer is nil for one that succeeded.
func beginImport(s *stationtest.Station, c *http.Client, object string, begun []byte) (w *io.PipeWriter, answer <-chan error) {
	r, w := io.Pipe()
	failed := make(chan error, 1)
	go func() {
		defer r.Close() //nolint:errcheck // it has no error
		req, err := http.NewRequest(http.MethodPut, s.URL+"/api/objects/"+object+"/import", r)
		if err != nil {
			failed <- err
			return
		}
		res, err := c.Do(req)
		if err == nil {
			_ = res.Body.Close() // its status is enough
			if res.StatusCode >= 400 {
				err = errors.New(res.Status)
			}
		}
		failed <- err
	}()
	_, _ = w.Write(begun) // an error has its answer
	return w, failed
}

// importRuns reports whether an import of the object has begun: it cannot be deleted.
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
	defer func() { _ = res.Body.Close() }() // it is read to its end
	b, err := io.ReadAll(res.Body)
	return err == nil && strings.Contains(string(b), "import_in_progress")
}
