package workspace_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// checkout returns a release's files. The scripts load only with modules from the same release. Each release adds one module and moves
// one script.
func checkout(release, scripts int) map[string]string {
	fits := func(module string) string {
		return fmt.Sprintf("assert(require '%s' == %d, 'module from another release')\n", module, release)
	}
	files := map[string]string{
		"lib/first.lua":                        fits("second") + fmt.Sprintf("return %d", release),
		"lib/second.lua":                       fmt.Sprintf("return %d", release),
		fmt.Sprintf("lib/only%d.lua", release): fmt.Sprintf("return %d", release),
		[]string{"moves/about.lua", "moves_about.lua"}[release%2]: returns(fmt.Sprint(release)),
	}
	for i := range scripts {
		files[fmt.Sprintf("s%d.lua", i)] = fits("first") + fits(fmt.Sprintf("only%d", release)) + returns(fmt.Sprint(release))
	}
	return files
}

// copyOver updates the folder from one release to the next, one file at a time in random order. It returns the longest pause between two
// changes.
func copyOver(b *fixture, random *rand.Rand, from, to map[string]string) (pause time.Duration) {
	b.T.Helper()
	var all []string
	for path := range to {
		all = append(all, path)
	}
	for path := range from {
		if _, stays := to[path]; !stays {
			all = append(all, path)
		}
	}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	last := time.Now()
	for _, path := range all {
		if text, stays := to[path]; stays {
			b.Must(os.MkdirAll(filepath.Dir(b.Path(path)), 0o755))
			b.Must(os.WriteFile(b.Path(path), []byte(text), 0o644))
		} else {
			b.Must(os.Remove(b.Path(path)))
		}
		pause = max(pause, time.Since(last))
		last = time.Now()
		time.Sleep(time.Duration(random.IntN(4)) * time.Millisecond)
	}
	return pause
}

// TestCheckout checks that when a module and many scripts that need its new version change together, each object gets one new version and
// responds throughout, without errors or warnings.
func TestCheckout(t *testing.T) {
	scripts := testenv.Size(25, 100)
	files := checkout(0, scripts)
	var list []string
	for path, text := range files {
		list = append(list, path, text)
	}
	b := newWorkspace(t, list...)
	b.AwaitScan()
	objects := []id.Object{"moves_about"}
	for i := range scripts {
		objects = append(objects, id.Object(fmt.Sprintf("s%d", i)))
	}
	releases := testenv.Size(2, 5)
	random := testenv.Rand(t)
	for release := 1; release <= releases; release++ {
		before := map[id.Object]uint64{}
		for _, object := range objects {
			before[object] = b.Info(object).Head
		}
		logged := len(b.Output.String())
		var wrong sync.Map
		done := make(chan struct{})
		var calls sync.WaitGroup
		calls.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-done:
					return
				default:
				}
				object := objects[i%len(objects)]
				if got := b.Get(object); got != fmt.Sprint(release) && got != fmt.Sprint(release-1) {
					wrong.Store(object, got)
				}
			}
		})
		next := checkout(release, scripts)
		pause := copyOver(b, random, files, next)
		files = next
		for _, object := range objects {
			b.Expect(object, fmt.Sprint(release))
		}
		b.AwaitScan()
		close(done)
		calls.Wait()
		if pause > scriptdir.Quiet {
			t.Logf("release %d was copied with a pause of %v, so it may count as two changes", release, pause)
			continue
		}
		for _, object := range objects {
			if got := b.Info(object).Head - before[object]; got != 1 {
				t.Errorf("release %d created %d versions of %s, want 1", release, got, object)
			}
		}
		wrong.Range(func(object, got any) bool {
			t.Errorf("during release %d, %s returned %s", release, object, got)
			return true
		})
		if log := b.Output.String()[logged:]; strings.Contains(log, "level=ERROR") || strings.Contains(log, "level=WARN") {
			t.Errorf("release %d caused errors or warnings:\n%s", release, log)
		}
		if t.Failed() {
			return
		}
	}
}
