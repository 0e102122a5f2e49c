package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// damageStride is the distance between the bytes that TestEveryByte damages.
var damageStride = testenv.Size(1009, 1)

// corruption is a single instance of damage: a file has one byte changed, or is truncated before that byte.
type corruption struct {
	file string
	at   int
	how  string
}

// corruptors are the kinds of damage. Flipping the low bit leaves plausible text that only a checksum can detect.
// Flipping the high bit produces invalid UTF-8. Inserting a newline splits a line, and the first half may look like a
// hand edit. Replacing a newline with a tab joins two lines.
var corruptors = map[string]func(b []byte, at int) []byte{
	"cut":      func(b []byte, at int) []byte { return b[:at:at] },
	"low bit":  func(b []byte, at int) []byte { b[at] ^= 0x01; return b },
	"high bit": func(b []byte, at int) []byte { b[at] ^= 0x80; return b },
	"newline": func(b []byte, at int) []byte {
		if b[at] == '\n' {
			b[at] = '\t'
		} else {
			b[at] = '\n'
		}
		return b
	},
}

// derived reports whether a file holds only copies of other data. Damage to such a file need not be reported.
func derived(name string) bool {
	return strings.HasPrefix(name, "damaged/")
}

// touched returns the facts that the damage may have changed: the facts in lines that contain the damaged byte or that
// follow a truncation point. A newline belongs to both adjacent lines. In the journal, damage affects a whole commit.
// Damage to the last batch can affect that whole batch, because the batch may be treated as torn.
func (p *fixture) touched(d corruption, good []byte) (keys []string, tail int) {
	add := func(k string) { keys = append(keys, k) }
	dir, rest, _ := strings.Cut(d.file, "/")
	object, base, _ := strings.Cut(rest, "/")
	switch {
	case dir == "journal":
		return p.touchedCommits(d, good)
	case strings.HasSuffix(base, ".lua"):
		add(object + " version " + strings.Trim(base, "v.lua"))
		return keys, -1
	case dir == "files" && base != indexFile:
		for i := range p.commits {
			for _, g := range p.commits[i].Files {
				if base == g.Name || base == uploadPrefix+g.Upload {
					add(object + " file " + g.Name)
				}
			}
		}
		return keys, -1
	}
	column := map[string]string{"state": " key ", "logs": " entry ", "versions": " version ", "files": " file "}[dir]
	pos := 0
	for line := range bytes.Lines(good) {
		from := pos
		pos += len(line)
		hit := from-1 <= d.at && d.at < pos // destroying the preceding newline joins this line to the previous one
		if d.how == "cut" {
			hit = d.at < pos-1 // a missing final newline is restored
		}
		name, _, _ := strings.Cut(string(line), "\t")
		switch {
		case !hit || derived(d.file):
		case column != "":
			add(object + column + name)
		}
	}
	return keys, -1
}

// touchedCommits is like touched, but for a journal segment. tail is the offset of the last batch, after any truncation.
func (p *fixture) touchedCommits(d corruption, good []byte) (keys []string, tail int) {
	used := usedPart(good)
	lastLine := bytes.LastIndexByte(used[:len(used)-1], '\n') + 1
	last := bytes.LastIndex(used[:lastLine], []byte("\nbatch\t")) + 1
	last += bytes.IndexByte(used[last:], '\n') + 1 // just after the previous batch line or the header
	pos, from, tail := 0, 0, last
	if d.at < bytes.IndexByte(used, '\n') && d.how == "cut" {
		tail = 0
	}
	var object, sequence string
	endCommit := func(to int) {
		if object == "" {
			return
		}
		inTail := d.at >= last && from >= last
		if from-1 <= d.at && d.at < to || d.how == "cut" && d.at < to || inTail {
			for i := range p.commits {
				c := &p.commits[i]
				if string(c.Object) == object && strconv.FormatUint(c.Sequence, 10) == sequence {
					keys = slices.AppendSeq(keys, maps.Keys(p.factsOf(c)))
				}
			}
		}
		object = ""
	}
	began := 0 // offset of the current batch
	for line := range bytes.Lines(used) {
		cols := strings.Split(string(line), "\t")
		switch cols[0] {
		case "commit":
			endCommit(pos)
			object, sequence, from = cols[1], cols[3], pos
		case "batch":
			endCommit(pos)
			if d.how == "cut" {
				// If the truncation removed a batch line, the whole batch may be treated as torn.
				if end := pos + len(line); began <= d.at && d.at < end {
					tail = began
				}
			}
		}
		pos += len(line)
		if cols[0] == "batch" || cols[0] == "journal" {
			began = pos
		}
	}
	if d.how == "cut" {
		keys = append(keys, p.factsAfter(used, tail)...)
	}
	return keys, tail
}

// factsAfter returns the facts of the commits after offset from.
func (p *fixture) factsAfter(used []byte, from int) (keys []string) {
	for line := range strings.Lines(string(used[from:])) {
		cols := strings.Split(line, "\t")
		if cols[0] != "commit" {
			continue
		}
		for i := range p.commits {
			c := &p.commits[i]
			if string(c.Object) == cols[1] && strconv.FormatUint(c.Sequence, 10) == cols[3] {
				keys = slices.AppendSeq(keys, maps.Keys(p.factsOf(c)))
			}
		}
	}
	return keys
}

// TestEveryByte damages each byte of each kind of file in four ways. Startup must succeed, all commits and lines that
// do not contain the byte must survive, any loss must be reported, and the store must keep working.
func TestEveryByte(t *testing.T) {
	testenv.SkipIfRace(t)
	runs := 0
	for _, journal := range []string{"pending", "flushed", "single"} {
		p := newFixture(t, journal)
		diff(t, "the fixture", p.read(t, p.open(t, p.fs.after(lost, nil), slog.DiscardHandler)), p.all)
		for _, name := range p.fs.files() {
			dir, rest, _ := strings.Cut(name, "/")
			if slices.Contains([]string{"state", "logs", "versions", "files"}, dir) && rest[0] != 'a' {
				continue // other objects have the same kinds of files as "a"
			}
			if name == "lock" || journal == "single" && !strings.HasPrefix(name, "journal/") {
				continue
			}
			t.Run(journal+"/"+name, func(t *testing.T) {
				good := p.fs.find(name).data
				used := len(bytes.TrimRight(good, "\n")) + 1 // a segment is padded with newlines
				for at := runs % damageStride; at < min(used, len(good)); at += damageStride {
					for _, how := range slices.Sorted(maps.Keys(corruptors)) {
						runs++
						p.checkCorruption(t, corruption{name, at, how})
					}
				}
				for at := range min(used, len(good)) { // truncate just before each newline
					if good[at] == '\n' && !isContent(name) && !strings.HasPrefix(name, "journal/") {
						runs++
						p.checkCorruption(t, corruption{name, at, "cut"})
					}
				}
			})
		}
	}
	t.Logf("%d cases", runs)
}

func (p *fixture) checkCorruption(t *testing.T, d corruption) {
	t.Helper()
	m := p.fs.after(lost, nil)
	n := m.find(d.file)
	good := n.data
	n.data = corruptors[d.how](bytes.Clone(good), d.at)
	n.durable = n.data
	bad := n.data
	var log bytes.Buffer
	handler := slog.NewTextHandler(&log, nil)
	defer func() {
		if t.Failed() {
			from := bytes.LastIndexByte(good[:d.at], '\n') + 1
			t.Fatalf("%s, byte %d, %s, in\n%q:\n%s", d.file, d.at, d.how, good[from:min(len(good), d.at+40)], log.String())
		}
	}()
	s := p.open(t, m, handler)
	if d.at%2 == 0 { // also check a second startup on the repaired folder
		if err := s.abandon(); err != nil {
			t.Fatal(err)
		}
		s = p.open(t, m, handler)
	}
	got := p.read(t, s)
	if d.file == objectsFile && !d.wholeLines(good) {
		for _, name := range []id.Object{"a", "b", "c"} {
			o := s.objects.get(name).snapshot()
			if _, ok := got[fmt.Sprintf("%s version %d", name, o.Head)]; !ok || got[fmt.Sprintf("%s version %d", name, o.Head+1)] != "" {
				t.Errorf("the head of %s is %d", name, o.Head)
			}
		}
	}
	if d.file == objectsFile && d.how == "cut" && strings.Contains(lossText(t, s), "does not belong") {
		return // the rows that are left look like those of an older copy, so newer tables are quarantined and reported
	}
	changed := p.compare(t, d, good, got)
	p.wantReport(t, d, good, bad, changed, log.String())
	torn := d.file == p.last() && (d.how == "cut" || tornReport.MatchString(log.String()))
	if strings.HasPrefix(d.file, "logs/") {
		wantLoss(t, s, "")
	} else if changed && !torn && !d.wholeLines(good) && lossText(t, s) == "" {
		t.Error("the loss was not recorded")
	}
	for _, name := range []id.Object{"a", "b", "c"} {
		o, err := s.Load(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		c := p.newCommit(t, s, name, o.Sequence+1, "after")
		c.Incarnation, c.Version, c.Files = max(o.Incarnation, 1), nil, nil
		c.Stamp.Time = 1 << 40
		c.State[0].Stamp = c.Stamp
		c.Entries[0].ID.Boot = 99
		if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c})...); err != nil {
			t.Fatalf("commit after the damage: %v", err)
		}
		maps.Copy(got, p.factsOf(&c))
	}
	if err := s.round(true); err != nil {
		t.Fatalf("checkpoint after the damage: %v", err)
	}
	for _, l := range []level{base, middle} {
		if n := m.find(s.objects.get("a").levelPath(l)); n != nil && !bytes.Contains(n.data, []byte("\nsorted\t")) {
			t.Errorf("%s has no seal after a round", l.file())
		}
	}
	diff(t, "after a checkpoint", p.read(t, s), got)
	if err := s.abandon(); err != nil {
		t.Fatal(err)
	}
	diff(t, "after a restart", p.read(t, p.open(t, m, handler)), got)
}

// compare checks the facts that were read, and reports whether the damage changed any of them.
func (p *fixture) compare(t *testing.T, d corruption, good []byte, got facts) (changed bool) {
	t.Helper()
	touched, _ := p.touched(d, good)
	for k, want := range p.all {
		v, there := got[k]
		if there && v == want {
			continue
		}
		changed = true
		switch {
		case !slices.Contains(touched, k):
			t.Errorf("%s is %q, %v; want %q because its line was not damaged", k, v, there, want)
		case there && v != corrupt && !slices.Contains(p.older[k], v):
			t.Errorf("%s is %q, a value that it never had", k, v)
		}
	}
	for k, v := range got {
		if _, ok := p.all[k]; !ok {
			t.Errorf("%s is %q, which was never stored", k, v)
		}
	}
	return changed
}

var tornReport = regexp.MustCompile(`truncated the journal's torn tail.* file=(\S+) bytes=(\d+)`)

// wantReport checks that the log reports the location of the damage.
func (p *fixture) wantReport(t *testing.T, d corruption, good, bad []byte, changed bool, log string) {
	t.Helper()
	if derived(d.file) {
		if strings.Contains(log, `msg="damage`) {
			t.Error("damage to a derived file was reported")
		}
		return
	}
	if torn := tornReport.FindStringSubmatch(log); torn != nil && strings.HasPrefix(d.file, "journal/") {
		_, tail := p.touchedCommits(d, good)
		if d.how != "cut" { // a header that loses its newline swallows the first commit line
			tail = max(tail, bytes.IndexByte(bad, '\n')+1)
		}
		want := len(bytes.ReplaceAll(bad[min(tail, len(bad)):], []byte("\n"), nil))
		if torn[1] != d.file || torn[2] != strconv.Itoa(want) {
			t.Errorf("the log reports a torn tail of %s bytes in %s, want %d in %s", torn[2], torn[1], want, d.file)
		}
		return
	}
	first := bytes.Count(good[:d.at], []byte("\n")) + 1
	last := first + 1 // a newline affects two lines
	switch {
	case d.wholeLines(good):
	case isContent(d.file):
		if changed && !regexp.MustCompile(`msg="damage: file does not match .* file=`+path.Dir(d.file)+`/\S+ `).MatchString(log) {
			t.Error("no report names the file")
		}
		return
	case d.how == "cut" && d.at == len(good)-1 && !strings.HasPrefix(d.file, "journal/"):
		return // a missing final newline is restored
	case strings.HasPrefix(d.file, "journal/"): // damage to a whole batch is reported at its first line
		line := bytes.LastIndexByte(good[:d.at], '\n') + 1
		first = bytes.Count(good[:bytes.LastIndex(good[:line], []byte("\nbatch\t"))+1], []byte("\n")) + 1
	}
	for n := max(1, first-1); n <= last; n++ {
		if strings.Contains(log, fmt.Sprintf("file=%s line=%d ", d.file, n)) {
			return
		}
	}
	switch {
	case !d.wholeLines(good):
		t.Errorf("no report names a line from %d to %d (data changed: %v)", first, last, changed)
	case d.file == objectsFile && rows(bad) < rows(good) && !strings.Contains(log, "object rows have disappeared"):
		t.Error("no report of lost rows")
	case changed && strings.HasPrefix(d.file, "journal/") && d.file != p.last() &&
		!strings.Contains(log, "does not continue from the previous one"):
		t.Error("no report names the segment after the gap")
	}
}

// rows returns the number of distinct objects in part of objects.tsv.
func rows(b []byte) int {
	names := map[string]bool{}
	for line := range strings.Lines(string(b)) {
		if name, _, more := strings.Cut(line, "\t"); more {
			names[name] = true
		}
	}
	return len(names)
}

// last returns the name of the last segment.
func (p *fixture) last() string {
	names := slices.DeleteFunc(p.fs.files(), func(name string) bool { return !strings.HasPrefix(name, "journal/0") })
	return names[len(names)-1]
}

// wholeLines reports whether d truncates the file at a line boundary, which leaves no sign that lines were lost.
func (d corruption) wholeLines(good []byte) bool {
	return d.how == "cut" && (d.at == 0 || good[d.at-1] == '\n' || good[d.at] == '\n')
}

// isContent reports whether a file holds a script or uploaded content rather than a table.
func isContent(name string) bool {
	return path.Ext(name) == ".lua" || strings.HasPrefix(name, "files/") && path.Base(name) != indexFile
}

// files returns the paths of all files.
func (m *memFS) files() (names []string) {
	var walk func(dir string, n *node)
	walk = func(dir string, n *node) {
		for _, name := range slices.Sorted(maps.Keys(n.names)) {
			if c := n.names[name]; c.names != nil {
				walk(dir+name+"/", c)
			} else {
				names = append(names, dir+name)
			}
		}
	}
	walk("", m.root)
	return names
}
