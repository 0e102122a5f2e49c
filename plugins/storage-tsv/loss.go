package storagetsv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// This file keeps the record of lost data. See "Losses" in DESIGN.md.

var lossesTable = table{name: "losses.tsv", header: "object\tincarnation\tfile\ttime\tstatus\twhat\tcrc\n", columns: 6}

// maxNamed is the number of an object's losses that Losses describes.
const maxNamed = 10

// owner identifies the edition that a file belongs to. It is zero for the files that all objects share.
type owner struct {
	object  id.Object
	edition edition
}

// loss describes the first damage that was found in a file.
type loss struct {
	time   time.Time
	status lossStatus
	what   string
}

type lossStatus string

const (
	lostLines       lossStatus = "lines"    // accepting the loss removes the damage, and with it the record
	lostContent     lossStatus = "content"  // a source or an uploaded file, which stays unreadable
	acceptedContent lossStatus = "accepted" // kept so that the next read does not report the content again
)

// losses is the content of losses.tsv.
type losses struct {
	mu      sync.Mutex                // taken after object.files and before object.mu
	byOwner map[owner]map[string]loss // by file name
	unsaved bool
}

// put adds or replaces a record. The caller holds l.mu.
func (l *losses) put(of owner, file string, record loss) {
	if l.byOwner[of] == nil {
		l.byOwner[of] = map[string]loss{}
	}
	l.byOwner[of][file] = record
}

// count returns the number of files in which an incarnation has lost anything, even if the loss was accepted.
func (l *losses) count(of owner) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.byOwner[of])
}

// isAccepted reports whether the loss of a file's content has been accepted.
func (l *losses) isAccepted(of owner, file string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byOwner[of][file].status == acceptedContent
}

// missingCommits takes the place of a file name in the record of commits that the journal has lost.
const missingCommits = "journal"

// includeState reports whether an edition may have lost keys. The caller holds l.mu.
func (l *losses) includeState(of owner) bool {
	for file := range l.byOwner[of] {
		if file == missingCommits || strings.HasPrefix(file, stateKind.folder()+"/") {
			return true
		}
	}
	return false
}

// lostState reports whether the edition in a view may have lost keys.
func (s *Store) lostState(v *view) bool {
	s.losses.mu.Lock()
	defer s.losses.mu.Unlock()
	return s.losses.includeState(owner{v.Object, v.edition()})
}

// keepAccepted drops the accepted losses of all files except those that are still unreadable.
func (l *losses) keepAccepted(of owner, unreadable map[string]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for file, record := range l.byOwner[of] {
		if record.status == acceptedContent && !unreadable[file] {
			delete(l.byOwner[of], file)
			l.unsaved = true
		}
	}
}

// noteLoss records a loss whose evidence stays on disk. The flusher saves the record, so reads still work on a full disk.
func (s *Store) noteLoss(of owner, file string, status lossStatus, what string) {
	s.losses.mu.Lock()
	defer s.losses.mu.Unlock()
	if of.object != "" && s.objects.get(of.object) == nil {
		return // a reader has outlived a removed object
	}
	old, known := s.losses.byOwner[of][file]
	if known && (old.status != acceptedContent || old.what == what) {
		return
	}
	s.losses.put(of, file, loss{time.Now(), status, what})
	s.losses.unsaved = true
	s.queues.wake(true)
}

// noteBadLine records that a reader has skipped a line. The line's first column is a key, a version number or a file name.
func (s *Store) noteBadLine(of owner, file string, line []byte) {
	name, _, _ := bytes.Cut(line, []byte{'\t'})
	s.noteLoss(of, file, lostLines, fmt.Sprintf("%s has damaged lines, such as the one for %.24q", file, name))
}

// recordLoss durably records lost lines. The caller may destroy the evidence only if it succeeds.
func (s *Store) recordLoss(of owner, file, what string) error {
	s.noteLoss(of, file, lostLines, what)
	return s.saveLosses()
}

// saveLosses rewrites losses.tsv if it is out of date.
func (s *Store) saveLosses() error {
	s.losses.mu.Lock()
	defer s.losses.mu.Unlock()
	if !s.losses.unsaved {
		return nil
	}
	return s.writeLosses()
}

// ended reports whether an object has been deleted or removed since the given edition.
func (s *Store) ended(of owner) bool {
	return s.object(of.object).snapshot().edition().after(of.edition)
}

// dropEndedLosses durably drops the records of the editions that have ended.
func (s *Store) dropEndedLosses() error {
	s.losses.mu.Lock()
	for of := range s.losses.byOwner {
		s.losses.unsaved = s.losses.unsaved || s.ended(of)
	}
	s.losses.mu.Unlock()
	return s.saveLosses()
}

// writeLosses rewrites losses.tsv without the incarnations that have ended. The caller holds s.losses.mu.
func (s *Store) writeLosses() error {
	var lines []string
	for of, files := range s.losses.byOwner {
		if s.ended(of) {
			delete(s.losses.byOwner, of)
			continue
		}
		incarnation := appendWithRemovals(nil, of.edition.incarnation, of.edition.removals)
		for file, l := range files {
			line := fmt.Appendf(nil, "%s\t%s\t%s\t%s\t%s\t%s",
				of.object, incarnation, text.Append(nil, file), text.AppendTime(nil, l.time), l.status, text.Append(nil, l.what))
			lines = append(lines, string(text.Seal(line, 0)))
		}
	}
	slices.Sort(lines)
	err := vfs.Replace(s.fs, lossesTable.name, []byte(lossesTable.header+strings.Join(lines, "")), true)
	s.losses.unsaved = err != nil
	return err
}

// readLosses loads losses.tsv at startup.
func (s *Store) readLosses() error {
	t := lossesTable
	t.onBadLine = func(io.ReaderAt, int64, []byte) error {
		s.noteLoss(owner{}, t.name, lostLines, "the record of an earlier loss in losses.tsv is damaged")
		return nil
	}
	return vfs.UnlessMissing(s.eachRow(t, false, func(r row) (bool, error) {
		incarnation, removals, ok1 := parseWithRemovals(r.cols[1])
		file, ok2 := text.Parse(r.cols[2])
		found, ok3 := text.ParseTime(r.cols[3])
		what, ok4 := text.Parse(r.cols[5])
		ok := ok1 && ok2 && ok3 && ok4
		if ok {
			of := owner{id.Object(r.cols[0]), edition{removals, incarnation}}
			s.losses.put(of, string(file), loss{found, lossStatus(r.cols[4]), string(what)})
		}
		return ok, nil
	}))
}

// Losses implements storage.Storage.
func (s *Store) Losses(context.Context) (list []storage.Loss, err error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	s.losses.mu.Lock()
	defer s.losses.mu.Unlock()
	for _, of := range s.unresolved("") {
		since := time.Now()
		var all []string
		for _, l := range s.losses.byOwner[of] {
			if l.status == acceptedContent {
				continue
			}
			all = append(all, l.what)
			if l.time.Before(since) {
				since = l.time
			}
		}
		slices.Sort(all)
		if more := len(all) - maxNamed; more > 0 {
			all = append(all[:maxNamed], fmt.Sprintf("losses.tsv in the data folder lists %d more", more))
		}
		list = append(list, storage.Loss{Object: of.object, Since: since, What: strings.Join(all, "; "), State: s.losses.includeState(of)})
	}
	return list, nil
}

// unresolved returns the current incarnations that have a loss to report, sorted by object. If only is not empty, it selects one object.
// The caller holds s.losses.mu.
func (s *Store) unresolved(only id.Object) (list []owner) {
	for of, files := range s.losses.byOwner {
		open := slices.ContainsFunc(slices.Collect(maps.Values(files)), func(l loss) bool { return l.status != acceptedContent })
		if open && (only == "" || only == of.object) && !s.ended(of) {
			list = append(list, of)
		}
	}
	slices.SortFunc(list, func(a, b owner) int { return strings.Compare(string(a.object), string(b.object)) })
	return list
}

// AcceptLosses implements storage.Storage.
func (s *Store) AcceptLosses(_ context.Context, only id.Object) (int, error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.leave()
	s.flusher.mu.Lock() // a merge would copy the lines that accept removes
	defer s.flusher.mu.Unlock()
	s.losses.mu.Lock()
	list := s.unresolved(only)
	s.losses.mu.Unlock()
	if len(list) == 0 {
		return 0, nil
	}
	for _, of := range list {
		if err := cmp.Or(s.checkReported(of), s.checkHead(s.object(of.object))); err != nil {
			return 0, s.readError("storage.AcceptLosses", of.object, err)
		}
	}
	err := s.accept(list)
	if fe, ok := errors.AsType[vfs.SyncError](err); ok {
		s.failStop(fe)
	}
	if err != nil {
		return 0, errs.Wrap(errs.Unavailable, "storage.AcceptLosses", err, "%s. Fix that, and accept the loss again.", vfs.Describe(err))
	}
	return len(list), nil
}

// checkReported returns errs.Conflict if an object's tables have damage that no reader had found. Accepting would remove it unreported.
func (s *Store) checkReported(of owner) error {
	known := s.losses.count(of)
	if err := s.findDamage(s.object(of.object)); err != nil || s.losses.count(of) == known {
		return err
	}
	return errs.New(errs.Conflict, "",
		`More data of %q is damaged than was reported, so nothing was accepted. Run "station health", and decide again.`, of.object)
}

// checkHead returns errs.Conflict if an object's newest version is lost. The object may still run from its script file, but accepting the
// loss would make backups count as good although they lack the script.
func (s *Store) checkHead(o *object) error {
	v := o.snapshot()
	if v.Hash == "" {
		return nil
	}
	_, err := s.readVersion(o, v.Head)
	if errs.Is(err, errs.Corrupt) || errs.Is(err, errs.NotFound) {
		return errs.New(errs.Conflict, "",
			"The newest version of %q is lost, so backups would lack its script. "+
				"First save the script with a change, such as a new comment, or delete the object.", o.id)
	}
	return err
}

func (s *Store) accept(list []owner) error {
	// Remove the journal's segments permanently, because replaying a damaged one would bring its loss back.
	if err := s.flush(true); err != nil {
		return err
	}
	if err := s.fs.SyncDir("journal"); err != nil {
		return err
	}
	for _, of := range list {
		if err := s.scrubAll(s.object(of.object)); err != nil {
			return err
		}
	}
	s.losses.mu.Lock()
	defer s.losses.mu.Unlock()
	before := maps.Clone(s.losses.byOwner)
	for _, of := range list {
		delete(s.losses.byOwner, of)
		for file, l := range before[of] {
			if l.status != lostLines {
				s.losses.put(of, file, loss{l.time, acceptedContent, l.what})
			}
		}
	}
	err := s.writeLosses()
	if err != nil {
		s.losses.byOwner = before
	}
	return err
}
