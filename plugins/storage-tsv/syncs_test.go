//go:build soak

package storagetsv

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// syncSite is a call site in the product code that requests a sync.
type syncSite struct {
	sitePlace
	dir      string // argument of SyncDir, if it is a literal
	function string
}

// sitePlace is the part of a syncSite that can be determined at run time.
type sitePlace struct {
	file string
	line int
	op   string // sync, syncdir or syncall, as named by memFS
}

func (s *syncSite) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s:%d %s %s %s", s.file, s.line, s.function, s.op, s.dir))
}

// syncWrappers are functions that sync on behalf of their callers. A call to a wrapper counts as a sync site, but the
// syncs inside the wrapper do not.
var syncWrappers = []string{"SyncFile", "Replace", "Finish"}

// syncSites finds the sync sites by parsing the product code, so that none can be missed.
func syncSites(t *testing.T) []*syncSite {
	t.Helper()
	names, err := filepath.Glob("*.go")
	more, err2 := filepath.Glob("journal/*.go")
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	names = append(names, more...)
	var sites []*syncSite
	set := token.NewFileSet()
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		source, err := parser.ParseFile(set, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range source.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || slices.Contains(syncWrappers, f.Name.Name) {
				continue
			}
			ast.Inspect(f, func(n ast.Node) bool {
				call, ok := n.(*ast.CallExpr)
				if !ok {
					return true
				}
				ops, dir := syncOps(call)
				for _, op := range ops {
					sites = append(sites, &syncSite{sitePlace{filepath.Base(name), set.Position(call.Pos()).Line, op}, dir, f.Name.Name})
				}
				return true
			})
		}
	}
	return sites
}

// syncOps returns the sync operations that a call performs, and the folder name if it is a literal.
func syncOps(call *ast.CallExpr) (ops []string, dir string) {
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return nil, ""
	}
	switch f.Sel.Name {
	case "Sync", "SyncFile", "Finish":
		return []string{"sync"}, ""
	case "SyncDir":
		if name, ok := call.Args[0].(*ast.BasicLit); ok {
			dir, _ = strconv.Unquote(name.Value)
		}
		return []string{"syncdir"}, dir
	case "SyncAll":
		return []string{"syncall"}, ""
	case "Replace":
		if len(call.Args) != 4 { // vfs.Replace has four arguments
			return nil, ""
		}
		if named, ok := call.Args[3].(*ast.Ident); ok && named.Name == "false" {
			return []string{"sync"}, ""
		}
		return []string{"sync", "syncdir"}, ""
	}
	return nil, ""
}

// siteIndex looks up sites by location. It uses folder names to distinguish several syncs on one line.
type siteIndex map[sitePlace][]*syncSite

func indexSites(t *testing.T, sites []*syncSite) siteIndex {
	t.Helper()
	x := siteIndex{}
	for _, s := range sites {
		for _, other := range x[s.sitePlace] {
			if s.dir == "" || other.dir == "" || s.dir == other.dir {
				t.Fatalf("%s: two syncs on one line cannot be told apart; put each on its own line", s)
			}
		}
		x[s.sitePlace] = append(x[s.sitePlace], s)
	}
	return x
}

// caller returns the call site of the memFS sync in progress, or nil if the caller is a test.
func (x siteIndex) caller(op, name string) *syncSite {
	var pcs [32]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		file := filepath.Base(frame.File)
		function := frame.Function[strings.LastIndexByte(frame.Function, '.')+1:]
		if file == "memfs_test.go" || file == "syncs_test.go" || slices.Contains(syncWrappers, function) {
			continue
		}
		list := x[sitePlace{file, frame.Line, op}]
		for _, s := range list {
			if len(list) == 1 || s.dir == name {
				return s
			}
		}
		return nil
	}
	return nil
}

// recorder is a testing.TB that records its first failure instead of reporting it.
type recorder struct {
	testing.TB
	failure  string
	cleanups []func()
}

// recorderStop is the panic value that aborts a test running under a recorder.
type recorderStop struct{}

func (r *recorder) Helper()             {}
func (r *recorder) Logf(string, ...any) {}
func (r *recorder) Output() io.Writer   { return io.Discard }
func (r *recorder) Cleanup(f func())    { r.cleanups = append(r.cleanups, f) }
func (r *recorder) Failed() bool        { return r.failure != "" }

func (r *recorder) Error(a ...any) {
	if r.failure == "" {
		r.failure = fmt.Sprint(a...)
	}
}

func (r *recorder) Errorf(f string, a ...any) { r.Error(fmt.Sprintf(f, a...)) }

func (r *recorder) Fatal(a ...any) {
	r.Error(a...)
	panic(recorderStop{})
}

func (r *recorder) Fatalf(f string, a ...any) { r.Fatal(fmt.Sprintf(f, a...)) }

// failureOf runs a test and returns its first failure. A panic counts as a failure.
func failureOf(t testing.TB, run func(testing.TB)) string {
	r := &recorder{TB: t}
	func() {
		defer func() {
			if p := recover(); p != nil && p != (recorderStop{}) {
				r.Error("panic: ", p)
			}
		}()
		run(r)
	}()
	failure := r.failure
	for _, f := range slices.Backward(r.cleanups) {
		f() // failures during cleanup are ignored
	}
	return failure
}

// workload is a test that may detect a missing sync at any of its crash points.
type workload struct {
	name   string
	points []string
	run    func(t testing.TB, point int)
}

// failure runs the workload at one crash point and returns its failure message, if any.
func (w *workload) failure(t *testing.T, point int) string {
	return failureOf(t, func(t testing.TB) { w.run(t, point) })
}

// syncWorkloads returns the workloads in the order in which they are tried, shortest first.
func syncWorkloads(t *testing.T) []workload {
	t.Helper()
	var list []workload
	for _, c := range []struct {
		name string
		run  func(testing.TB)
	}{
		{"TestPowerCutInMerge", powerCutInMerge},
		{"TestNamesAreDurable", namesAreDurable},
		{"TestPowerCutWithinAWipe", powerCutDuringWipe},
		{"TestQuarantineIsDurable", quarantineIsDurable},
		{"TestRewrittenRowsAreDurable", rewrittenRowsAreDurable},
		{"TestRewrittenIndexIsWhole", rewrittenIndexIsDurable},
		{"TestKeptUploadsAreDurable", keptUploadsAreDurable},
		{"TestCopiesAreDurable", copiesAreDurable},
		{"TestFolderInTheWayIsKept", orphanedFolderIsKept},
		{"TestRefusedCommitStaysAway", rollbackIsDurable},
		{"TestRemovedSegmentsStayAway", segmentRemovalIsDurable},
		{"TestCutOffStaysAway", truncationIsDurable},
		{"TestSegmentWithoutBatchStaysAway", emptySegmentRemovalIsDurable},
		{"TestReplayedStays", replayIsDurable},
		{"TestReadRowsAreDurable", readRowsAreDurable},
		{"TestRemovedStaysAway", removedStaysAway},
		{"TestClosedLogIsNotLost", closedLogIsNotLost},
		{"TestLeftoverStateFile", func(tb testing.TB) { leftoverStateFile(t, tb) }},
		{"TestNewObjectInheritsNothing", func(tb testing.TB) { newObjectInheritsNothing(t, tb) }},
		{"TestLossLastsUntilAccepted", func(tb testing.TB) { lossLastsUntilAccepted(t, tb) }},
	} {
		list = append(list, workload{c.name, []string{""}, func(t testing.TB, _ int) { c.run(t) }})
	}
	from, archive := exportedWorkload(t)
	imports := crashes("TestImportCrashes", 400, func(i int) (uint64, crashMode, int) {
		replace := uint64(i / 2 % 2)
		i = i/4*2 + i%2
		if i < 20 {
			return replace, [...]crashMode{lost, mixed}[i%2], 100 - i/2 // after the import has finished
		}
		return replace, [...]crashMode{lost, mixed}[i%2], i/2 - 9
	}, func(t testing.TB, replace uint64, f crashMode, at int) {
		var there, gone int
		importCrash(t, from, archive, replace > 0, f, at, &there, &gone)
	})
	rnd := rand.New(rand.NewPCG(1, 1)) // the same points each time
	everywhere := crashes("TestCrashEverywhere", 300, func(int) (uint64, crashMode, int) {
		return rnd.Uint64N(8), [...]crashMode{lost, lost, mixed, killed}[rnd.IntN(4)], 1 + rnd.IntN(500)
	}, func(t testing.TB, seed uint64, f crashMode, at int) { crashRun(t, seed, at, f, nil) })
	trims := crashes("TestCrashWhileTrimming", 4000, func(i int) (uint64, crashMode, int) {
		return uint64(i), [...]crashMode{lost, mixed, mixed}[i%3], 1 + rnd.IntN(400)
	}, func(t testing.TB, seed uint64, f crashMode, at int) { trimCrash(t, seed, f, at) })
	return append(list, imports, everywhere, trims)
}

// crashes returns a workload with n crash points.
func crashes(
	name string, n int, draw func(i int) (seed uint64, f crashMode, at int), run func(t testing.TB, seed uint64, f crashMode, at int),
) workload {
	w := workload{name: name}
	var runs []func(testing.TB)
	for i := range n {
		seed, f, at := draw(i)
		w.points = append(w.points, fmt.Sprintf("seed %d, mode %d, operation %d", seed, f, at))
		runs = append(runs, func(t testing.TB) { run(t, seed, f, at) })
	}
	w.run = func(t testing.TB, point int) { runs[point](t) }
	return w
}

// TestEverySyncCounts omits each sync in the product code in turn, and requires some power-cut test to fail. A sync
// that no test depends on is either untested or a waste of time.
func TestEverySyncCounts(t *testing.T) {
	testenv.SkipIfRace(t)
	began := time.Now()
	sites := syncSites(t)
	index := indexSites(t, sites)
	workloads := syncWorkloads(t)
	defer func() { ignoreSync = nil }()
	// First run with all syncs enabled, to check that nothing fails and to record which sites are reached.
	reached := map[*syncSite]map[*workload]bool{}
	for _, s := range sites {
		reached[s] = map[*workload]bool{}
	}
	for i := range workloads {
		w := &workloads[i]
		ignoreSync = func(op, name string) bool {
			if s := index.caller(op, name); s != nil {
				reached[s][w] = true
			}
			return false
		}
		for p := range min(len(w.points), 50) {
			if failure := w.failure(t, p); failure != "" {
				t.Fatalf("%s %s fails with all syncs enabled: %s", w.name, w.points[p], failure)
			}
		}
	}
	for _, s := range sites {
		ignoreSync = func(op, name string) bool { return index.caller(op, name) == s }
		switch w, point := firstFailure(t, workloads, reached[s]); {
		case w != nil:
			ignoreSync = nil
			if failure := w.failure(t, point); failure != "" {
				t.Fatalf("%s %s fails with all syncs enabled: %s", w.name, w.points[point], failure)
			}
			t.Logf("%-52s -> %s %s", s, w.name, w.points[point])
		case len(reached[s]) == 0:
			t.Errorf("%s: no crash test reaches this sync; add one to syncWorkloads", s)
		default:
			t.Errorf("%s: no test fails without this sync; add one to syncWorkloads, or delete the sync if it is redundant", s)
		}
	}
	t.Logf("%d syncs in %v", len(sites), time.Since(began).Round(time.Millisecond))
}

// firstFailure returns the first workload and crash point that fail when the sync selected by ignoreSync is skipped.
func firstFailure(t *testing.T, workloads []workload, tried map[*workload]bool) (*workload, int) {
	t.Helper()
	for i := range workloads {
		w := &workloads[i]
		if !tried[w] {
			continue
		}
		for p := range w.points {
			if w.failure(t, p) != "" {
				return w, p
			}
		}
	}
	return nil, 0
}
