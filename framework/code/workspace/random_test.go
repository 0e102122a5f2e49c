//go:build slow || soak || race

package workspace_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// changes applies random changes to one object, and tracks the possible outcomes.
type changes struct {
	*fixture
	mu           sync.Mutex
	n            int
	written      map[string]writing
	acknowledged map[uint64]string // the source of each acknowledged version
	rolled       map[uint64]bool   // versions that a rollback created
	removed      string            // the file's content when it was last removed; used only by toFile
	elsewhere    bool              // there were saves over HTTP since the file was last in sync
}

// writing describes one write of a source to the file.
type writing struct {
	loads  bool
	onTop  string // the file's previous content, or its content when it was removed
	surely bool   // onTop is certain, because the object was locked
}

// text returns a source that has not been used before.
func (c *changes) text(loads bool) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n++
	text := returns(fmt.Sprint(c.n))
	if !loads {
		text = fmt.Sprintf("%s -- %d", broken, c.n)
	}
	c.written[text] = writing{loads: loads}
	return text
}

// record records an acknowledged change.
func (c *changes) record(done sources.Published, text string, rolled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.elsewhere = true
	if !done.Created {
		return
	}
	if other, twice := c.acknowledged[done.Version]; twice {
		c.T.Errorf("version %d was assigned to both %q and %q", done.Version, other, text)
	}
	c.acknowledged[done.Version] = text
	c.rolled[done.Version] = rolled
}

// overHTTP makes one change that does not come from the file.
func (c *changes) overHTTP(r *rand.Rand) {
	ctx := c.T.Context()
	p := sources.Publication{Object: "a", Author: "someone"}
	switch r.IntN(6) {
	case 0: // a rollback
		list, err := c.Store.Versions(ctx, storage.VersionsQuery{Object: "a", Limit: storage.MaxPage})
		c.Must(err)
		v, err := c.Store.Version(ctx, "a", list[r.IntN(len(list))].Number)
		c.Must(err)
		done, err := c.RollBackTo("a", v.Number)
		if err == nil {
			c.record(done.Published, string(v.Text), true)
		} else if !errs.Is(err, errs.NotFound) { // out of service
			c.T.Errorf("rollback to %d: %v", v.Number, err)
		}
		return
	case 1: // a source that does not load
		p.Text = []byte(c.text(false))
		if _, err := c.Publish(ctx, p); !errs.Is(err, errs.Source) {
			c.T.Errorf("source that does not load: got %v, want a source error", err)
		}
		return
	case 2: // a change based on a version that does not exist
		p.Text, p.IfMatch = []byte(c.text(false)), storage.Hash(nil)
		if _, err := c.Publish(ctx, p); !errs.Is(err, errs.Precondition) {
			c.T.Errorf("unknown base: got %v, want Precondition", err)
		}
		return
	case 3: // a change based on the newest version, which may lose a race
		if s, err := c.Lookup("a"); err == nil {
			p.IfMatch = s.Hash
		}
	}
	text := c.text(true)
	p.Text = []byte(text)
	done, err := c.Publish(ctx, p)
	switch {
	case err == nil:
		c.record(done, text, false)
	case p.IfMatch == "" || !errs.Is(err, errs.Precondition):
		c.T.Errorf("put: %v", err)
	}
}

// toFile makes one random change to the file. It sometimes locks the object first, so that the base of the edit is known.
func (c *changes) toFile(r *rand.Rand) {
	path := c.Path("a.lua")
	do := r.IntN(8)
	var onTop string
	surely := do == 6 || do < 6 && do != 4 && r.IntN(2) == 0
	if surely {
		defer c.Workspace.Lock("a")()
		if text, err := os.ReadFile(path); err == nil {
			onTop = string(text)
		} else {
			onTop = c.removed
		}
	}
	text := func(loads bool) string {
		text := c.text(loads)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.written[text] = writing{loads, onTop, surely}
		return text
	}
	switch do {
	case 0, 1, 2:
		c.Save("a.lua", text(true))
	case 3:
		c.Write("a.lua", text(true))
	case 4: // an editor that truncates first
		text := text(true)
		c.Write("a.lua", "")
		time.Sleep(time.Duration(r.IntN(60)) * time.Millisecond)
		c.Write("a.lua", text)
	case 5:
		c.Save("a.lua", text(false))
	case 6:
		c.removed = onTop
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			c.T.Error(err)
		}
	case 7:
		if err := os.Chtimes(path, time.Now(), time.Now()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			c.T.Error(err)
		}
	}
}

// inconsistency describes how the file, the newest version, the running version and the source error disagree once the station is idle.
// It returns "" if they are consistent.
func (c *changes) inconsistency() string {
	all := c.Versions("a")
	newest := all[len(all)-1]
	text, err := os.ReadFile(c.Path("a.lua"))
	s, missing := c.Find("a")
	kind := c.Errors.Of("a").Kind
	file := string(text)
	switch {
	case errors.Is(err, fs.ErrNotExist) && missing == nil:
		return "the file is gone, but the object is in service"
	case errors.Is(err, fs.ErrNotExist):
		return ""
	case err != nil || missing != nil:
		return fmt.Sprintf("the file exists (%v), but the object does not (%v)", err, missing)
	case s.Version == 0 && kind == sources.Refused && !c.written[file].loads: // a broken file came after a removal, and calls get its error
		return ""
	case string(s.Text) != newest:
		return fmt.Sprintf("%q is served, but the newest version is %q", s.Text, newest)
	case file == newest && kind == "", kind == sources.Refused && !c.written[file].loads,
		kind == sources.Conflict && file != newest && c.elsewhere:
		if file == newest {
			c.elsewhere = false
		}
		return ""
	}
	return fmt.Sprintf("file = %q, newest version = %q, source error = %q, changed over HTTP = %v", file, newest, kind, c.elsewhere)
}

// base returns the version on which an edit of the file was based, if that is known.
func (c *changes) base(text string, versions map[string]int) (string, bool) {
	for {
		w := c.written[text]
		text = w.onTop
		if !w.surely || text == "" {
			return "", false
		}
		if versions[text] > 0 {
			return text, true
		}
	}
}

// checkHistory compares the versions with the acknowledged saves and the written files.
func (c *changes) checkHistory() {
	c.T.Helper()
	all := c.Versions("a")
	seen := map[string]int{}
	for i, text := range all {
		number := uint64(i + 1)
		if !c.written[text].loads {
			c.T.Errorf("version %d was never written or does not load: %q", number, text)
		}
		if seen[text] > 0 && !c.rolled[number] {
			c.T.Errorf("version %d duplicates version %d without a rollback: %q", number, seen[text], text)
		}
		if _, acknowledged := c.acknowledged[number]; !acknowledged && i > 0 { // the version came from the file
			if base, known := c.base(text, seen); known && base != all[i-1] {
				c.T.Errorf("version %d is based on %q, but follows and therefore reverts %q", number, base, all[i-1])
			}
		}
		seen[text] = i + 1
	}
	for _, number := range slices.Sorted(maps.Keys(c.acknowledged)) {
		if number > uint64(len(all)) || all[number-1] != c.acknowledged[number] {
			c.T.Errorf("version %d was acknowledged as %q, but has a different source", number, c.acknowledged[number])
		}
	}
}

// TestRandomChanges changes one object in all ways at once, over many rounds, with restarts and unwritable files. After each round, the
// file must match the newest version or have a source error. At the end, each acknowledged change must be exactly one version, and no
// old source may have reappeared.
func TestRandomChanges(t *testing.T) {
	seed := testenv.Seed(t)
	c := &changes{written: map[string]writing{}, acknowledged: map[uint64]string{}, rolled: map[uint64]bool{}}
	c.written[returns("begin")] = writing{loads: true}
	c.fixture = newWorkspace(t, "a.lua", returns("begin"))
	c.AwaitScan()
	r := rand.New(rand.NewPCG(seed, 0))
	for round := range testenv.Size(12, 400) {
		if c.Errors.Of("a").Kind == sources.Conflict && r.IntN(3) > 0 { // the author discards the edit
			c.Must(os.Remove(c.Path("a.lua")))
			testenv.Until(c.T, "the conflict is resolved", func() bool { return c.Errors.Of("a").Kind == "" })
		}
		var both sync.WaitGroup
		ways := [][]func(*rand.Rand){{c.toFile}, {c.overHTTP}, {c.overHTTP, c.toFile}}
		for _, do := range ways[r.IntN(len(ways))] {
			r := rand.New(rand.NewPCG(seed, r.Uint64()))
			both.Go(func() {
				for range r.IntN(4) {
					time.Sleep(time.Duration(r.IntN(5)) * 40 * time.Millisecond)
					do(r)
				}
			})
		}
		both.Wait()
		switch r.IntN(6) {
		case 0:
			c.Restart()
		case 1:
			c.unwritten()
		}
		c.AwaitScan()
		testenv.Eventually(t, fmt.Sprint("the station is consistent after round ", round), func() error {
			if wrong := c.inconsistency(); wrong != "" {
				return errors.New(wrong)
			}
			return nil
		})
		if t.Failed() {
			break
		}
	}
	c.checkHistory()
	c.Restart()
	testenv.Until(c.T, "the object is consistent again", func() bool { return c.inconsistency() == "" })
	c.checkHistory()
	all := c.Versions("a")
	t.Logf("%d sources, %d acknowledged changes, %d versions", len(c.written), len(c.acknowledged), len(all))
	if t.Failed() {
		t.Log(strings.Join(all, "\n"))
	}
}

// unwritten saves a source whose file cannot be written, and restarts the station.
func (c *changes) unwritten() {
	c.T.Helper()
	text := c.text(true)
	c.Must(c.PutUnwritten("a", text))
	c.record(sources.Published{Version: c.Info("a").Head, Created: true}, text, false)
	c.Restart()
}
