package sources

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// checkout gives the files of a release: scripts that load with the modules of the same
// release alone, of which one is new, and a script that has moved.
func checkout(release, scripts int) map[string]string {
	fits := func(module string) string {
		return fmt.Sprintf("assert(require '%s' == %d, 'this is of another release')\n", module, release)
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

// copyOver brings a folder from one release to the next, file by file in any order, and
// gives the longest time in which nothing changed.
func (b *bench) copyOver(random *rand.Rand, from, to map[string]string) (pause time.Duration) {
	b.t.Helper()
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
			b.must(os.MkdirAll(filepath.Dir(b.path(path)), 0o755))
			b.must(os.WriteFile(b.path(path), []byte(text), 0o644))
		} else {
			b.must(os.Remove(b.path(path)))
		}
		pause = max(pause, time.Since(last))
		last = time.Now()
		time.Sleep(time.Duration(random.IntN(4)) * time.Millisecond)
	}
	return pause
}

// TestCheckout: a module and 100 scripts that need its new version come at once. Each
// object gets one new version, each answers at all times, and nothing goes wrong.
func TestCheckout(t *testing.T) {
	const scripts = 100
	files := checkout(0, scripts)
	var list []string
	for path, text := range files {
		list = append(list, path, text)
	}
	b := newBench(t, list...)
	b.rest()
	objects := []id.Object{"moves_about"}
	for i := range scripts {
		objects = append(objects, id.Object(fmt.Sprintf("s%d", i)))
	}
	releases := testenv.Size(2, 5)
	random := testenv.Rand(t)
	for release := 1; release <= releases; release++ {
		before := map[id.Object]uint64{}
		for _, object := range objects {
			before[object] = b.info(object).Head
		}
		logged := len(b.log.String())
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
				if got := b.answer(object); got != fmt.Sprint(release) && got != fmt.Sprint(release-1) {
					wrong.Store(object, got)
				}
			}
		})
		next := checkout(release, scripts)
		pause := b.copyOver(random, files, next)
		files = next
		for _, object := range objects {
			b.expect(object, fmt.Sprint(release))
		}
		b.rest()
		close(done)
		calls.Wait()
		if pause > scriptdir.Quiet {
			t.Logf("release %d was copied with a pause of %v: that may be two changes", release, pause)
			continue
		}
		for _, object := range objects {
			if got := b.info(object).Head - before[object]; got != 1 {
				t.Errorf("release %d made %d versions of %s", release, got, object)
			}
		}
		wrong.Range(func(object, got any) bool {
			t.Errorf("during release %d %s answered %s", release, object, got)
			return true
		})
		if said := b.log.String()[logged:]; strings.Contains(said, "level=ERROR") || strings.Contains(said, "level=WARN") {
			t.Errorf("release %d was not taken in quietly:\n%s", release, said)
		}
		if t.Failed() {
			return
		}
	}
}
