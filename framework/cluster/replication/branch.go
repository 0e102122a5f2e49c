package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Branch identifies commits that a replica has and the object's home lacks. Either a station kept writing after another one took
// over from an earlier commit, or the home lost commits that it had sent.
type Branch struct {
	Object  id.Object        `json:"object"`
	Station id.Station       `json:"station"` // the station whose replica had the commits
	Head    lineage.CommitID `json:"place"`   // the last commit of the branch
}

// replica describes the replica that had the branch.
func (b Branch) replica(content *Content) lineage.Replica {
	l := lineage.Replica{Position: b.Head.Position, Sessions: lineage.ParseSessions(content.Sessions, b.Head.Position)}
	l.Stamp, l.Entry = content.last()
	return l
}

// offerRequest is a pending branch that a station offers to the home.
type offerRequest struct {
	Branch
	Incarnation uint64 `json:"life"` // the object's incarnation
	Sessions    string `json:"runs"` // the replica's write sessions
}

// validate checks a branch that another station has named, because its name becomes part of a path.
func (b Branch) validate() error {
	_, objectErr := id.ParseObject(string(b.Object))
	_, stationErr := id.ParseStation(string(b.Station))
	return errors.Join(objectErr, stationErr)
}

// Name returns the permanent name of a branch, which is used in the object's log and as its file name.
func (b Branch) Name() string {
	p := b.Head.Position
	name := fmt.Sprintf("%s.%s.%d-%d", b.Object, b.Station, p.Epoch(), p.Number())
	if b.Head == lineage.CommitIDAt(p, "") { // the commit has no write session: it predates the cluster
		return name
	}
	return fmt.Sprintf("%s-%x", name, b.Head.Session)
}

// branchNamePattern matches the name of a branch. Station IDs contain no dots.
var branchNamePattern = regexp.MustCompile(`^(.+)\.([^.]+)\.(\d+)-(\d+)(?:-([0-9a-f]+))?$`)

// parseBranch is the inverse of Branch.Name.
func parseBranch(name string) (b Branch, ok bool) {
	parts := branchNamePattern.FindStringSubmatch(name)
	if parts == nil {
		return b, false
	}
	epoch, err1 := strconv.ParseUint(parts[3], 10, 24)
	number, err2 := strconv.ParseUint(parts[4], 10, 40)
	b = Branch{id.Object(parts[1]), id.Station(parts[2]), lineage.CommitIDAt(lineage.At(epoch, number), "")}
	if parts[5] == "" {
		return b, err1 == nil && err2 == nil
	}
	run, err3 := strconv.ParseUint(parts[5], 16, 64)
	b.Head.Session = run
	return b, err1 == nil && err2 == nil && err3 == nil
}

// acceptBranch handles a branch that a peer offers, and responds once it is merged or recorded as a conflict. The peer keeps its
// file until then, so a branch may be offered more than once.
func (c *Replicator) acceptBranch(ctx context.Context, from id.Station, o offerRequest) (struct{}, error) {
	b := o.Branch
	if !c.objectState(b.Object).open {
		return struct{}{}, errs.New(errs.Unavailable, codeNotHome, "The station %q has not begun to run the object %q.",
			c.Station, b.Object)
	}
	unlock, err := c.branches.lock(ctx, b.Object)
	if err != nil {
		return struct{}{}, err
	}
	defer unlock()
	tip, err := c.Dispatch.Tip(ctx, b.Object)
	switch {
	case err != nil:
		return struct{}{}, err
	case tip.Incarnation != o.Incarnation:
		return struct{}{}, errOtherIncarnation(b.Object)
	case tip.Replica().Contains(b.Head):
		return struct{}{}, nil
	}
	r, _, err := c.recorded(ctx, b, o.Sessions)
	if r != nil || err != nil {
		return struct{}{}, err
	}
	err = c.fetchSaved(ctx, from, b, pendingFile)
	if err != nil {
		return struct{}{}, err
	}
	return struct{}{}, c.settle(ctx, b)
}

// settlePending makes one attempt to settle a pending branch.
func (c *Replicator) settlePending(ctx context.Context, b Branch) error {
	unlock, err := c.branches.lock(ctx, b.Object)
	if err != nil {
		return err
	}
	defer unlock()
	if !c.has(b, pendingFile) {
		return nil
	}
	l, known := c.Registry.Ownership(b.Object)
	if !known || b.Head.Position.Epoch() < l.FirstEpoch { // the object was deleted
		return c.storeConflict(b)
	}
	replaced, err := c.checkReplaced(ctx, b)
	if err != nil || !replaced {
		return err
	}
	return c.settle(ctx, b)
}

// checkReplaced reports whether the replica has moved on without a pending branch. If the replica still contains the branch,
// checkReplaced deletes the file: the branch may yet win, and pull saves it again if it does not.
func (c *Replicator) checkReplaced(ctx context.Context, b Branch) (bool, error) {
	pulling := c.pulling.of(b.Object)
	if !pulling.TryAcquire(1) {
		return false, nil
	}
	defer pulling.Release(1)
	tip, err := c.Dispatch.Tip(ctx, b.Object)
	if err != nil {
		return false, err
	}
	if tip.Replica().Contains(b.Head) {
		return false, os.Remove(c.file(b, pendingFile))
	}
	return true, nil
}

// offer sends a pending branch to the object's home, which merges it or records a conflict. The local file is kept.
func (c *Replicator) offer(ctx context.Context, home id.Station, b Branch, sessions string) error {
	tip, err := c.Dispatch.Tip(ctx, b.Object)
	if err != nil {
		return err
	}
	return c.Peers.Request(ctx, home, offerPath, offerRequest{Branch: b, Incarnation: tip.Incarnation, Sessions: sessions}, &struct{}{})
}

// settle takes a pending branch one step further. The home merges it if the object is known to have changed none of the same keys
// and files since they diverged. Otherwise the branch is a conflict, and the object gets only its log entries. In both cases a
// record in the object's log names the branch. Other stations offer the branch until that record reaches their replica. The caller
// holds the branch lock.
func (c *Replicator) settle(ctx context.Context, b Branch) error {
	content, err := c.readSaved(b, pendingFile, nil)
	if err != nil {
		return err
	}
	l, _ := c.Registry.Ownership(b.Object)
	if l.Home == c.Station && !c.objectState(b.Object).open { // the log may not have the record yet
		return nil
	}
	r, before, err := c.recorded(ctx, b, content.Sessions)
	switch {
	case err != nil:
		return err
	case r != nil:
		return c.release(ctx, b, r, l.Home)
	case l.Home != c.Station:
		return c.offer(ctx, l.Home, b, content.Sessions)
	}
	joined, err := c.merge(ctx, b, pendingFile, before, false)
	switch {
	case err != nil:
		return err
	case joined:
		return os.Remove(c.file(b, pendingFile))
	}
	return c.storeConflict(b)
}

// release deletes a pending branch that a record in this station's replica covers, once the station has stored every conflict
// that may hold its changes. If such a conflict was lost with a disk, the branch becomes a conflict in its place.
func (c *Replicator) release(ctx context.Context, b Branch, r *record, home id.Station) error {
	for _, conflict := range r.conflicts {
		switch {
		case conflict == b:
			return c.storeConflict(b)
		case c.has(conflict, conflictFile), c.has(conflict, resolvedFile):
		case c.isLost(ctx, conflict, home):
			return c.storeConflict(b)
		default: // syncConflicts will copy it
			return nil
		}
	}
	return os.Remove(c.file(b, pendingFile))
}

// isLost reports whether the home and all active stations confirm that they have no file of a branch.
func (c *Replicator) isLost(ctx context.Context, b Branch, home id.Station) bool {
	inventories := c.survey(ctx)
	for _, station := range append(c.Peers.Active(), home, c.Station) {
		inv, responded := inventories[station]
		if !responded || slices.Contains(slices.Concat(inv.Pending, inv.Conflicts, inv.Resolved), b) {
			return false
		}
	}
	return true
}

// merge applies a saved branch to the object as one commit. before is the record of a prefix of the branch that was already settled,
// or nil; if that prefix became a conflict, so does the rest. With force, an operator applies the changes regardless of later
// writes; the log entries are already stored in that case.
func (c *Replicator) merge(ctx context.Context, b Branch, kind string, before *record, force bool) (joined bool, err error) {
	content, err := c.readSaved(b, kind, func(r io.Reader) (storage.Upload, error) { return c.Store.WriteFile(ctx, b.Object, r) })
	defer func() {
		if err != nil || !joined {
			c.drop(ctx, storage.Commit{Object: b.Object, Files: content.Files})
		}
	}()
	if err != nil {
		return false, err
	}
	own, err := c.Dispatch.Tip(ctx, b.Object)
	if err != nil {
		return false, err
	}
	branch := b.replica(&content)
	shared := own.Replica().CommonAncestor(branch)
	r := record{
		Event:    branchEvent,
		Branch:   b.Name(),
		Station:  b.Station,
		Sessions: lineage.FormatSessions(branch.SessionsSince(shared)),
		Stamp:    branch.Stamp,
		Entry:    branch.Entry,
	}
	r.Partial = shared.Position.Number() < content.Base
	rest := content
	if !force && shared.Position.Number() > content.Base { // the home has adopted the start of the branch since it was saved
		rest = rest.after(&record{Stamp: shared.Stamp, Entry: shared.Entry})
	}
	if before != nil {
		rest = rest.after(before)
	}
	if rest.Entries, err = c.unlogged(ctx, b.Object, shared, rest.Entries); err != nil {
		return false, err
	}
	r.Keys, r.Files, r.Entries = len(rest.State), len(rest.Files), len(rest.Entries)
	change := kernel.Branch{
		Since:     shared.Stamp,
		State:     rest.State,
		Files:     rest.Files,
		Entries:   rest.Entries,
		Force:     force,
		Forgotten: content.Forgotten,
	}
	if force {
		change.Entries = nil
	}
	aside := !force && (r.Partial || before != nil && !before.Merged)
	if aside {
		change.State, change.Files = nil, nil
	}
	change.Record = func(joined bool) storage.Entry {
		r.Merged = joined && !aside
		return r.entry(force)
	}
	joined, err = c.Dispatch.Join(ctx, b.Object, change)
	return joined && !aside, err
}

// branchEvent is the value of record.Event.
const branchEvent = "branch"

// record holds the fields of the log entry for a settled branch.
type record struct {
	Event   string     `json:"event"`
	Branch  string     `json:"branch"`
	Station id.Station `json:"station"`
	Merged  bool       `json:"joined"`
	Keys    int        `json:"keys"`
	Files   int        `json:"files"`
	Entries int        `json:"entries"`

	// The history and the extent of the branch, for other replicas that have all or more of it.
	Sessions string   `json:"runs"`
	Stamp    hlc.Time `json:"stamp"`
	Entry    string   `json:"entry,omitempty"`

	// Partial means that the home has lost commits that the branch was based on, so the record does not cover other branches.
	Partial bool `json:"partial,omitempty"`

	// conflicts lists the conflicts that this record and later ones name. A later conflict holds this record's changes
	// if the commit with the record was itself part of a losing branch.
	conflicts []Branch
}

// covers reports whether the record's branch, whose head is at, contains the commit other.
func (r *record) covers(at, other lineage.CommitID) bool {
	return lineage.Replica{Position: at.Position, Sessions: lineage.ParseSessions(r.Sessions, at.Position)}.Contains(other)
}

// last returns the highest stamp of a branch and the ID of its last log entry.
func (t Content) last() (stamp hlc.Time, entry string) {
	for i := range t.State {
		stamp = max(stamp, t.State[i].Stamp.Time)
	}
	for i := range t.Files {
		stamp = max(stamp, t.Files[i].Stamp.Time)
	}
	if n := len(t.Entries); n > 0 {
		entry = t.Entries[n-1].ID.String()
	}
	return stamp, entry
}

// after returns the changes of a branch that follow the already stored prefix that r describes.
func (t Content) after(r *record) Content {
	last := slices.IndexFunc(t.Entries, func(e storage.Entry) bool { return e.ID.String() == r.Entry })
	return Content{
		State:   slices.DeleteFunc(slices.Clone(t.State), func(c storage.StateChange) bool { return c.Stamp.Time <= r.Stamp }),
		Files:   slices.DeleteFunc(slices.Clone(t.Files), func(f storage.FileChange) bool { return f.Stamp.Time <= r.Stamp }),
		Entries: t.Entries[last+1:],
	}
}

func (r record) entry(applied bool) storage.Entry {
	fields, _ := json.Marshal(r) // a record can always be marshaled
	e := storage.Entry{Time: time.Now().UTC().Truncate(time.Microsecond), Level: storage.Info, Fields: fields}
	switch {
	case applied:
		e.Message = "a conflict was applied"
	case r.Merged:
		e.Message = "changes that only one station had were merged"
	default:
		e.Level = storage.Warning
		e.Message = "changes that only one station had became a conflict, because the same keys or files may have changed on the home"
	}
	return e
}

// recorded searches the object's log for a branch. all is a record that covers the whole branch, and some is the record
// of its longest prefix. Either is nil if there is no such record.
func (c *Replicator) recorded(ctx context.Context, b Branch, sessions string) (all, some *record, err error) {
	var longest lineage.CommitID // the head of some
	var conflicts []Branch       // from the records read so far, newest first
	branch := lineage.Replica{Position: b.Head.Position, Sessions: lineage.ParseSessions(sessions, b.Head.Position)}
	q := storage.LogsQuery{Object: b.Object, Fields: []storage.FieldFilter{{Name: "event", Value: branchEvent}}, Limit: storage.MaxPage}
	for {
		page, err := c.Store.Logs(ctx, q)
		if err != nil {
			return nil, nil, err
		}
		for _, e := range page.Entries {
			r := &record{}
			if json.Unmarshal(e.Fields, r) != nil { // not a record, but an entry that the script logged
				continue
			}
			has, ok := parseBranch(r.Branch)
			if !ok || has.Object != b.Object {
				continue
			}
			if !r.Merged {
				conflicts = append(conflicts, has)
			}
			r.conflicts = conflicts
			switch {
			case has == b:
				return r, nil, nil
			case r.Partial:
			case r.covers(has.Head, b.Head):
				all = r
			case branch.Contains(has.Head) && has.Head.Compare(longest) > 0:
				some, longest = r, has.Head
			}
		}
		if q.Cursor = page.Next; q.Cursor == "" {
			return all, some, nil
		}
	}
}
