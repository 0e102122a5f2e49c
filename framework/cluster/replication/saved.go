package replication

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// A saved branch is a file in Options.Folder. The file is an archive in the "station export" format, but contains only the changes.
// The file extension indicates the branch's state.
const (
	draftFile    = ".draft" // being written
	pendingFile  = ".open"  // complete, but neither merged into this station's replica nor stored here as a conflict
	conflictFile = ".tar"   // a conflict
	resolvedFile = ".done"  // the tombstone of a conflict that was applied or discarded; empty
)

// saved returns the branches in the folder, grouped by file extension.
func (c *Replicator) saved() map[string][]Branch {
	c.renaming.Lock()
	files, err := os.ReadDir(c.Folder)
	c.renaming.Unlock()
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the first branch creates the folder
		c.Log.Error("cannot list conflicts", "error", err)
	}
	all := map[string][]Branch{}
	for _, f := range files {
		kind := filepath.Ext(f.Name())
		b, ok := parseBranch(strings.TrimSuffix(f.Name(), kind))
		if ok {
			all[kind] = append(all[kind], b)
		}
	}
	return all
}

func (c *Replicator) file(b Branch, kind string) string {
	return filepath.Join(c.Folder, b.Name()+kind)
}

func (c *Replicator) has(b Branch, kind string) bool {
	_, err := os.Stat(c.file(b, kind))
	return err == nil
}

func (c *Replicator) rename(from, to string) error {
	c.renaming.Lock()
	defer c.renaming.Unlock()
	return folder.Rename(from, to)
}

// removeDrafts deletes the files that were being written when the station last stopped.
func (c *Replicator) removeDrafts() {
	files, _ := os.ReadDir(c.Folder) // read errors are reported by c.saved
	for _, f := range files {
		if filepath.Ext(f.Name()) != draftFile {
			continue
		}
		err := os.Remove(filepath.Join(c.Folder, f.Name()))
		if err != nil {
			c.Log.Warn("cannot remove an incomplete file", "error", err)
		}
	}
}

// storeConflict turns a pending branch into a conflict. The caller holds the branch lock.
func (c *Replicator) storeConflict(b Branch) error {
	if c.has(b, resolvedFile) {
		return os.Remove(c.file(b, pendingFile))
	}
	c.Log.Warn(`changes were stored as a conflict: see "station cluster conflicts"`,
		"conflict", b.Name(), "object", b.Object, "station", b.Station)
	return c.rename(c.file(b, pendingFile), c.file(b, conflictFile))
}

// markResolved replaces a conflict with its tombstone. The caller holds the branch lock.
func (c *Replicator) markResolved(b Branch) error {
	err := c.writeSaved(b, resolvedFile, func(*os.File) error { return nil })
	if err != nil || !c.has(b, conflictFile) {
		return err
	}
	return os.Remove(c.file(b, conflictFile))
}

// saveBranch creates a pending branch from the commits that this station's replica has and another replica lacks.
// The caller holds the pulling lock.
func (c *Replicator) saveBranch(ctx context.Context, object id.Object, own, other lineage.Tip) (Branch, error) {
	b := Branch{object, c.Station, own.CommitID()}
	since, err := tipOf(other.Replica().CommonAncestor(b.replica(&Content{Sessions: own.Sessions})))
	if err != nil {
		return b, err
	}
	content, err := c.readBranch(ctx, b, since)
	if err == nil && instance.Ends(content.State) { // an instance that was imported since then has older stamps
		content, err = c.readBranch(ctx, b, lineage.Tip{})
	}
	if err != nil {
		return b, err
	}
	content.Sessions, content.Base = own.Sessions, since.Position.Number()
	return b, c.writeSaved(b, pendingFile, func(w *os.File) error {
		return content.write(w, b, func(f *storage.File) (io.ReadCloser, error) { return c.read(ctx, object, c.Station, f) })
	})
}

// writeSaved creates a branch file atomically and durably.
func (c *Replicator) writeSaved(b Branch, kind string, write func(*os.File) error) error {
	err := errors.Join(b.validate(), folder.Make(c.Folder))
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(c.Folder, "*"+draftFile)
	if err != nil {
		return err
	}
	err = errors.Join(write(f), f.Sync(), f.Close())
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return c.rename(f.Name(), c.file(b, kind))
}

// savedRequest requests a piece of a saved branch's file, starting at offset From.
type savedRequest struct {
	Branch Branch `json:"branch"`
	Kind   string `json:"kind"` // pendingFile or conflictFile
	From   int64  `json:"from"`
}

// fetchSaved copies a branch file from another station. It rejects a damaged file, so that damage does not spread.
func (c *Replicator) fetchSaved(ctx context.Context, from id.Station, b Branch, kind string) error {
	return c.writeSaved(b, kind, func(f *os.File) error {
		for q := (savedRequest{Branch: b, Kind: kind}); ; {
			var piece []byte
			err := c.Peers.Request(ctx, from, savedPath, q, &piece)
			if err != nil {
				return err
			}
			if len(piece) == 0 {
				return archive.Read(io.NewSectionReader(f, 0, q.From), verifier{})
			}
			if _, err := f.Write(piece); err != nil {
				return err
			}
			q.From += int64(len(piece))
		}
	})
}

// savedPiece handles the requests that fetchSaved sends. An empty response marks the end of the file.
func (c *Replicator) savedPiece(_ context.Context, _ id.Station, q savedRequest) ([]byte, error) {
	if !slices.Contains(c.saved()[q.Kind], q.Branch) {
		return nil, errs.New(errs.NotFound, "", "Station %q does not have the branch %q.", c.Station, q.Branch.Name())
	}
	f, err := os.Open(c.file(q.Branch, q.Kind))
	if err != nil {
		return nil, err
	}
	piece, err := io.ReadAll(io.NewSectionReader(f, q.From, maxPartBytes))
	return piece, errors.Join(err, f.Close())
}

// verifier is an archive.Sink that discards what it reads.
type verifier struct{}

func (verifier) Begin(archive.Header) error      { return nil }
func (verifier) State(storage.StateChange) error { return nil }
func (verifier) Version(storage.Version) error   { return nil }
func (verifier) Entry(storage.Entry) error       { return nil }

func (verifier) File(f storage.File, content io.Reader) error {
	if f.Deleted {
		return nil
	}
	_, err := io.Copy(io.Discard, content)
	return err
}

// tipOf returns the tip that a replica sends to request all later commits.
func tipOf(c lineage.Replica) (tip lineage.Tip, err error) {
	if c.Position == 0 {
		return tip, nil
	}
	tip = lineage.Tip{Position: c.Position, Stamp: c.Stamp, Sessions: lineage.FormatSessions(c.Sessions)}
	if c.Entry != "" {
		tip.Entry, err = id.ParseEntry(c.Entry)
	}
	return tip, err
}

// unlogged returns the branch's log entries that are not yet in the object's log. Stations on the same side of a partition
// replicate each other's entries, so their branches can overlap.
func (c *Replicator) unlogged(
	ctx context.Context, object id.Object, shared lineage.Replica, entries []storage.Entry,
) ([]storage.Entry, error) {
	since, err := tipOf(shared)
	logged := map[id.Entry]bool{}
	for more := true; more && err == nil; {
		var p kernel.Part
		p, err = c.requestPart(ctx, c.Station, object, since)
		for i := range p.Entries {
			logged[p.Entries[i].ID] = true
		}
		since, more = p.To, p.More
	}
	return slices.DeleteFunc(slices.Clone(entries), func(e storage.Entry) bool { return logged[e.ID] }), err
}

// Content holds a branch's changes.
type Content struct {
	State   []storage.StateChange
	Files   []storage.FileChange
	Entries []storage.Entry

	Forgotten hlc.Time // deletions up to this time are missing
	Sessions  string   // the replica's write sessions; see lineage.Tip
	Base      uint64   // the number of the commit that the changes follow
}

// readBranch reads the changes made to this station's replica after the tip since.
func (c *Replicator) readBranch(ctx context.Context, b Branch, since lineage.Tip) (Content, error) {
	var content Content
	state := map[string]storage.StateChange{}
	for at := since; ; {
		p, err := c.requestPart(ctx, c.Station, b.Object, at)
		if err != nil {
			return content, err
		}
		for _, change := range history.WithoutRows(p.State) {
			state[change.Key] = change
		}
		content.Entries = append(content.Entries, p.Entries...)
		at = p.To
		if p.More {
			continue
		}
		content.Forgotten = p.Forgotten
		for _, f := range p.Files {
			if f.Stamp.Time > since.Stamp {
				content.Files = append(content.Files, storage.FileChange{File: f})
			}
		}
		break
	}
	for _, change := range state {
		content.State = append(content.State, change)
	}
	slices.SortFunc(content.State, func(a, b storage.StateChange) int { return strings.Compare(a.Key, b.Key) })
	slices.SortFunc(content.Files, func(a, b storage.FileChange) int { return strings.Compare(a.Name, b.Name) })
	return content, nil
}

func (t Content) write(w io.Writer, b Branch, bytes func(*storage.File) (io.ReadCloser, error)) error {
	a, err := archive.NewWriter(w, archive.Header{
		Object:      b.Object,
		Incarnation: 1,
		Sequence:    t.Base + 1,
		Forgotten:   t.Forgotten,
		Sessions:    t.Sessions,
	})
	if err == nil {
		err = a.State(t.State)
	}
	if err == nil {
		err = a.Versions(nil, nil)
	}
	if err == nil {
		files := make([]storage.File, len(t.Files))
		for i := range t.Files {
			files[i] = t.Files[i].File
		}
		err = a.Files(files, bytes)
	}
	for i := range t.Entries {
		if err == nil {
			err = a.Entry(&t.Entries[i])
		}
	}
	if err == nil {
		err = a.Close()
	}
	return err
}

// readSaved reads a saved branch. upload stages a file's content for a commit; upload is nil if the content is not needed.
func (c *Replicator) readSaved(b Branch, kind string, upload func(io.Reader) (storage.Upload, error)) (Content, error) {
	f, err := os.Open(c.file(b, kind))
	if err != nil {
		return Content{}, err
	}
	s := &sink{upload: upload}
	err = archive.Read(f, s)
	return s.Content, errors.Join(err, f.Close())
}

// sink is an archive.Sink that collects a branch's changes.
type sink struct {
	Content
	upload func(io.Reader) (storage.Upload, error)
}

var _ archive.Sink = (*sink)(nil)

func (*sink) Version(storage.Version) error { return nil }

func (s *sink) Begin(h archive.Header) error {
	s.Forgotten, s.Sessions, s.Base = h.Forgotten, h.Sessions, h.Sequence-1
	return nil
}

func (s *sink) State(c storage.StateChange) error {
	s.Content.State = append(s.Content.State, c)
	return nil
}

func (s *sink) File(f storage.File, content io.Reader) error {
	change := storage.FileChange{File: f}
	if !f.Deleted && s.upload != nil {
		u, err := s.upload(content)
		if err != nil {
			return err
		}
		change.Upload = u.ID
	}
	s.Files = append(s.Files, change)
	return nil
}

func (s *sink) Entry(e storage.Entry) error {
	s.Entries = append(s.Entries, e)
	return nil
}
