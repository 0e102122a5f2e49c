package release

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// fakeStation records requests and replies to each with the next response for its path, or with an empty JSON object if there is none.
type fakeStation struct {
	responses map[string][]any
	requests  []string
}

func (f *fakeStation) respond(method, path string, result any) error {
	f.requests = append(f.requests, method+" "+path)
	if len(f.responses[path]) == 0 {
		return nil
	}
	text, err := json.Marshal(f.responses[path][0])
	if err != nil {
		return err
	}
	f.responses[path] = f.responses[path][1:]
	return json.Unmarshal(text, result)
}

func (f *fakeStation) Get(path string, result any) error { return f.respond("GET", path, result) }

func (f *fakeStation) Post(path string, _, result any) error { return f.respond("POST", path, result) }

func (f *fakeStation) PostTar(path string, archive io.Reader, result any) error {
	if _, err := io.Copy(io.Discard, archive); err != nil {
		return err
	}
	return f.respond("POST", path, result)
}

// newSession returns a session for a project that has the given files. The session answers yes to every prompt.
func newSession(t *testing.T, station Station, files ...string) (*Runner, *bytes.Buffer) {
	t.Helper()
	dir := t.TempDir()
	for _, name := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("-- "+name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out := new(bytes.Buffer)
	project := Project{Dir: dir, Scripts: filepath.Join(dir, "scripts")}
	return &Runner{Station: station, Project: project, Out: out, Err: out, Confirm: func(string) error { return nil }}, out
}

func TestPullRefusesPaths(t *testing.T) {
	for _, path := range []string{
		"../outside.lua", "/tmp/outside.lua", "lib/../../outside.lua", ".git/hooks/pre-commit", "lib/.envrc", "Makefile", "other/page.html",
		"a\nb.lua", "",
	} {
		for _, tree := range []apitypes.SourceTree{
			{Files: []apitypes.SourceFile{{Path: "shop.lua"}, {Path: path}}},
			{Files: []apitypes.SourceFile{{Path: "shop.lua"}}, Removed: []string{path}},
		} {
			s, _ := newSession(t, &fakeStation{responses: map[string][]any{"/api/sources": {tree}}})
			err := s.Pull(t.Context())
			written, _ := os.ReadDir(s.Project.Dir)
			if err == nil || !strings.Contains(err.Error(), "not a valid source file path") || len(written) > 0 {
				t.Errorf("%q: got error %v and files %v, want a refusal and no files", path, err, written)
			}
		}
	}
}

// TestDeployOrder checks that new static files are uploaded before the new scripts go live and that existing files are replaced or deleted
// after the migrations.
func TestDeployOrder(t *testing.T) {
	const static, migrations = "/api/objects/shop/static", "/api/objects/shop/migrations"
	progress := func(version uint64, state string, batches int) any {
		m := apitypes.Migration{Name: "to_cents", State: state, Batches: batches, Error: "shop.lua:3: no price"}
		return apitypes.MigrationList{Version: version, Migrations: []apitypes.Migration{m}}
	}
	change := apitypes.DeployChange{ObjectID: "shop", After: 2, Migrations: []apitypes.DeployMigration{{Name: "to_cents", Batches: 5}}}
	station := &fakeStation{responses: map[string][]any{
		DeploymentsPath + "/plan": {apitypes.DeployPlan{Ready: true, Changed: true, Changes: []apitypes.DeployChange{change}}},
		static:                    {apitypes.FileList{Files: []apitypes.File{{Name: "index.html"}, {Name: "old.js"}}}},
		migrations:                {progress(1, "done", 0), progress(2, "running", 7), progress(2, "failed", 9)},
	}}
	s, out := newSession(t, station, "scripts/shop.lua", "files/shop/index.html", "files/shop/new.js")
	if err := s.Deploy(t.Context(), Options{}); cli.ExitCode(err) != cli.Refused {
		t.Errorf("got error %v, want exit code %d", err, cli.Refused)
	}
	want := fmt.Sprintf("GET %[2]s,POST %[1]s/plan,POST %[2]s,POST %[1]s,GET %[3]s,GET %[3]s,GET %[3]s,POST %[2]s,POST %[2]s/delete",
		DeploymentsPath, static, migrations)
	if diff := cmp.Diff(strings.Split(want, ","), station.requests); diff != "" {
		t.Errorf("requests (-want +got):\n%s", diff)
	}
	for _, line := range []string{
		"Running the migration to_cents of shop: 7 batches so far.",
		"FAIL migration to_cents of shop, after 9 batches\n    shop.lua:3: no price",
	} {
		if !strings.Contains(out.String(), line) {
			t.Errorf("the output lacks %q:\n%s", line, out)
		}
	}
}
