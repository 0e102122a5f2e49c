package lifecycle_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestOlderStation opens the folder and an export of a station of December 2026, from before
// there were visitors. They never change: whoever breaks this test breaks what people have.
func TestOlderStation(t *testing.T) {
	t.Parallel()
	work := t.TempDir()
	if err := os.CopyFS(work, os.DirFS(filepath.Join("testdata", "older"))); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	archive, err := os.ReadFile(filepath.Join(work, "shop.tar"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ method, path, body, want string }{
		{"GET", "/objects/shop", "", `{"orders":3}`},
		{"GET", "/objects/shop?file=receipt", "", "paid"},
		{"GET", "/objects/shop?version=1", "", `Orders of an earlier station`},
		{"GET", "/objects/shop?logs=true", "", `"entry_id":"station1.1.1","timestamp":"2026-12-22T04:53:`},
		{"POST", "/objects/shop", "of=ada", `{"orders":4}`},
		{"GET", "/logs?order=asc", "", `"of":"eve"`},
		{"PUT", "/objects/copy?import=true", string(archive), `"status":"ok"`},
		{"GET", "/objects/copy", "", `{"orders":3}`},
		{"GET", "/objects/copy?file=receipt", "", "paid"},
	} {
		if a := stationtest.Send(t, stationtest.NewClient(t), c.method, s.URL+c.path, c.body, nil); !strings.Contains(a.Body, c.want) {
			t.Errorf("%s %s: %s, want %s", c.method, c.path, a, c.want)
		}
	}
	s.Shutdown()
}
