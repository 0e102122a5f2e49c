package sources_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestVersionsNeedAVerdict keeps a new path from making its own verdict, or from numbering a version without one.
func TestVersionsNeedAVerdict(t *testing.T) {
	only := map[string]string{
		`verdict\{`:                            "guard.go",
		`Registry\.Publish\(|registry\.Next\(`: "publish.go", // nextVersion
		`&Release\{`:                           "release.go", // NewRelease
	}
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for pattern, owner := range only {
			if !strings.HasSuffix(name, "_test.go") && regexp.MustCompile(pattern).Match(text) != (name == owner) {
				t.Errorf("%s: %s must occur in %s, and only there", name, pattern, owner)
			}
		}
	}
	b := workspacetest.NewServer(t)
	forged := sources.Step{Action: sources.Create}
	forged.Object, forged.Path, forged.Version = "a", "a.lua", 1
	if _, err := b.NewRelease(t.Context(), sources.Plan{forged}, "", ""); !errs.Is(err, errs.Internal) {
		t.Errorf("a release without a verdict: got %v", err)
	}
}

func TestGuardWithoutTheHome(t *testing.T) {
	testenv.Parallel(t)
	b := workspacetest.Prepare(t)
	var requests atomic.Int32
	b.Homes = rpc.New(b.ID, func(http.ResponseWriter, *http.Request, id.Station) error {
		requests.Add(1)
		return errs.New(errs.Unavailable, "", "No response.")
	})
	b.Homes.Route = func(context.Context, id.Object) (id.Station, func(), error) { return "there", func() {}, nil }
	b.Boot()
	save := func(text string, force bool) (sources.Published, error) {
		return b.Publish(t.Context(), sources.Publication{Object: "a", Text: []byte(text), Force: force})
	}
	const old, migrating = `function GET() end`, ` object.migrations = { "m" } function m() end`
	for _, text := range []string{old, old + migrating, old + migrating + " function POST() end"} {
		_, err := save(text, false)
		b.Must(err)
	}
	if n := requests.Load(); n > 0 {
		t.Errorf("saves that remove nothing sent %d requests", n)
	}
	if _, err := save(old, false); err == nil || errs.From(err).Code != "past_migration" {
		t.Errorf("got %v, want past_migration", err)
	}
	done, err := save(old, true)
	b.Must(err)
	if !strings.Contains(fmt.Sprint(done.Notes), "the request to the home failed: No response.") {
		t.Errorf("got the notes %v, want a warning about the home", done.Notes)
	}
}
