package workspace

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// direction says whether a synchronization may store edits.
type direction bool

const (
	bothWays direction = true
	pullOnly direction = false
)

// comparison holds the three states of one object or module.
type comparison struct {
	w      *Workspace
	object id.Object
	path   string           // where the file is or would be
	twins  []string         // other files that map to the same object
	file   scriptdir.Script // zero if the file is missing
	head   sources.Head
	base   base
}

// sync applies the rules in DESIGN.md to one object or module. It is idempotent. It reports problems as source errors, and schedules a
// retry if storage fails.
func (w *Workspace) sync(ctx context.Context, object id.Object, d direction) {
	w.mu.Lock()
	e := w.entry(object)
	w.mu.Unlock()
	e.syncing.Lock()
	defer e.syncing.Unlock()
	c := &comparison{w: w, object: object, head: w.editor.Head(object), base: w.bases.get(object)}
	paths := w.filesOf(object, c.head.Path, c.base.Path)
	if len(paths) == 0 || ctx.Err() != nil {
		return
	}
	c.path, c.twins = paths[0], paths[1:]
	w.mu.Lock()
	delete(w.blocked, object)
	w.mu.Unlock()
	switch err := c.run(ctx, d); {
	case err == nil:
	case errors.Is(err, sources.ErrOutdated), ctx.Err() != nil:
		w.folder.Again(c.path, 0)
	default:
		t := sources.SourceError{Kind: sources.Pending, File: c.path, Hash: c.file.Hash, Message: err.Error()}
		w.editor.Report(ctx, sources.Edit{Object: object, Path: c.path}, t, err)
		w.folder.Again(c.path, retryPause)
	}
}

// run reads the file and acts on the comparison. It returns an error only if another attempt is needed.
func (c *comparison) run(ctx context.Context, d direction) (err error) {
	c.file, err = c.w.folder.Read(c.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c.unreadable(ctx, err)
	}
	stored := content{c.head.Path, c.head.Hash}
	if stored.Hash != "" && stored == c.base.Pushing {
		c.base = base{content: stored, Version: c.head.Version}
		c.w.bases.set(c.object, c.base)
	}
	switch decide(content{c.file.Path, c.file.Hash}, c.head, c.base, c.isBroken) {
	case doNothing:
		return nil
	case doMatch:
		return c.match(ctx)
	case doPull:
		return c.pull(ctx)
	case doDiverge:
		return c.diverged(ctx)
	case doRemove:
		info, err := c.w.Sources.Kernel.Info(ctx, c.object)
		if err != nil {
			return err
		}
		if isSuperseded(c.head, c.file.Hash) || info.Head >= max(c.base.Version, 1) {
			return c.removeFile(ctx, info)
		} // otherwise storage has lost the object, and the file is the only copy
	case doPush:
	}
	if d == pullOnly {
		return sources.ErrOutdated
	}
	return c.push(ctx)
}

// action is the result of a comparison.
type action string

const (
	doNothing action = "nothing"
	doMatch   action = "match"
	doPush    action = "push"
	doPull    action = "pull"
	doRemove  action = "remove"
	doDiverge action = "diverge"
)

// decide implements the table in DESIGN.md. isBroken reports whether the file fails to load; it is slow, so decide rarely calls it.
func decide(file content, head sources.Head, was base, isBroken func() bool) action {
	stored, superseded := content{head.Path, head.Hash}, isSuperseded(head, file.Hash)
	switch {
	case head.Unreadable != nil:
		lost := errs.Is(head.Unreadable, errs.Corrupt) || errs.Is(head.Unreadable, errs.NotFound)
		if !lost || file.Hash == "" || file.Hash != stored.Hash && was.Hash != stored.Hash {
			return doNothing // sources reports the problem
		}
	case file == stored:
		return doMatch
	case stored.Hash == "" && (file == was.content || superseded):
		return doRemove
	case file == was.content && head.Version < was.Version: // storage has lost the newest versions
	case stored.Hash == "", file.Hash == stored.Hash && file != was.content: // a new or moved file
	case stored == was.content && (!superseded || !isBroken()): // an edit or a removal
	case file == was.content, file.Hash == "":
		return doPull
	default:
		return doDiverge
	}
	return doPush
}

// isSuperseded reports whether the stored code has been saved or removed since an error was reported for the file with the given hash.
func isSuperseded(head sources.Head, hash string) bool {
	return head.FileError.Superseded && head.FileError.Hash == hash
}

// unreadable handles a file that exists but cannot be read.
func (c *comparison) unreadable(ctx context.Context, why error) error {
	switch {
	case errors.Is(why, scriptdir.ErrChanging): // the watcher will report the file again
		if c.head.Hash == "" && c.base.Hash != "" { // the content that is being written is a new script
			c.w.bases.set(c.object, base{})
		}
	case c.head.Unreadable != nil: // sources reports the more serious problem
	case c.head.Hash == "" && !sources.IsModule(c.object): // a module is refused, so that the scripts that need it show the error
		c.w.Log.Warn("skipping script", "path", c.path, "error", why) // it was never in service, and "station check" reports it
		return c.w.editor.Resolve(ctx, c.object)
	default:
		c.refuse(ctx, errs.New(errs.Source, "", "the file cannot be read: %v", why))
	}
	return nil //nolint:nilerr // the problem has been reported, and only a change can fix it
}

// match records that the file holds the stored code, or that neither exists.
func (c *comparison) match(ctx context.Context) error {
	now, was := base{content: content{c.head.Path, c.head.Hash}, Version: c.head.Version}, c.head.FileError
	if now.content != c.base.content || now.Version < c.base.Version || c.base.Pushing.Hash != "" {
		c.w.bases.set(c.object, now)
	}
	switch {
	case len(c.twins) > 0 && now.Hash == "":
		c.w.folder.Again(c.twins[0], 0)
	case len(c.twins) > 0:
		twice := scriptpath.Twice{Object: c.object, Path: c.twins[0], Other: c.path}
		t := sources.SourceError{Kind: sources.Refused, File: twice.Path, Message: twice.Error()}
		c.w.editor.Report(ctx, sources.Edit{Object: c.object, Path: twice.Path}, t, nil)
		return nil
	}
	if was.Kind == "" {
		return nil
	}
	if now.Hash != "" && now.content == c.base.content { // nothing else shows that the mistake is gone
		c.w.Log.Info("script is live", "object", c.object, "path", c.path, "version", now.Version)
	}
	return c.w.editor.Resolve(ctx, c.object)
}

func (c *comparison) edit() sources.Edit {
	return sources.Edit{Object: c.object, Path: c.path, Base: c.head.Hash, Text: c.file.Text}
}

// push stores the file as the newest version, or takes the object out of service if the file is missing.
func (c *comparison) push(ctx context.Context) error {
	if scriptpath.IsScript(c.path) {
		c.w.SaveShared(ctx, c.file.Shared)
	}
	if c.base.Hash != "" && c.file.Hash != "" { // new files are exempt, because a first start would need twice as many commits
		c.base.Pushing = content{c.file.Path, c.file.Hash}
		c.w.bases.set(c.object, c.base)
		if err := c.w.bases.save(ctx); err != nil {
			return err
		}
	}
	edit := c.edit()
	edit.Message = cmp.Or(c.w.message, "Read from "+c.path+c.changedFiles())
	version, err := c.w.editor.Save(ctx, edit)
	if errors.Is(err, sources.ErrHostTaken) {
		c.w.mu.Lock()
		c.w.blocked[c.object] = edit
		c.w.mu.Unlock()
	}
	if errs.Is(err, errs.Source) {
		c.refuse(ctx, err)
		return nil
	}
	if err != nil {
		return err
	}
	c.w.OnEdit(c.object, c.path, version)
	c.head.Source = model.Source{Path: c.file.Path, Hash: c.file.Hash, Version: version}
	return c.match(ctx)
}

func (c *comparison) refuse(ctx context.Context, why error) {
	file, _ := filepath.Abs(c.w.folder.Path(c.path)) // fails only if the working directory is gone
	command := fmt.Sprintf("station save %s '%s' --force", c.object, strings.ReplaceAll(file, "'", `'\''`))
	c.w.editor.Report(ctx, c.edit(), sources.Refusal(c.path, c.file.Hash, why, command), why)
}

// changedFiles returns a suffix for the version message that lists the changed files. It is empty if no embedded file has changed.
func (c *comparison) changedFiles() string {
	was, before := luahost.Split(c.head.Text)
	script, files := luahost.Split(c.file.Text)
	var changed []string
	for _, f := range files {
		if !contains(before, f) {
			changed = append(changed, f.Name)
		}
	}
	if len(changed) == 0 || c.head.Version == 0 {
		return ""
	}
	if !bytes.Equal(was, script) {
		changed = slices.Insert(changed, 0, c.path)
	}
	return textutil.Clip(" (changed: "+strings.Join(changed, ", "), sources.MaxMessage/2) + ")"
}

func contains(files []luahost.File, f luahost.File) bool {
	return slices.ContainsFunc(files, func(other luahost.File) bool { return other.Name == f.Name && bytes.Equal(other.Text, f.Text) })
}

// pull writes the stored code to the file.
func (c *comparison) pull(ctx context.Context) (err error) {
	old := c.file.Text
	if old != nil && c.path != c.head.Path {
		err, old = c.w.folder.Remove(c.path, old), nil
	}
	if err == nil {
		err = c.w.folder.Replace(c.head.Path, old, c.head.Text, func(f luahost.File) bool { return c.wasEmbedded(ctx, f) })
	}
	switch {
	case err == nil:
		return c.match(ctx)
	case !errors.Is(err, scriptdir.ErrNotReplaced): // otherwise the file has just changed, and the watcher will report it
		message := fmt.Sprintf("the file could not be replaced by version %d: %v", c.head.Version, err)
		c.w.editor.Report(ctx, c.edit(), sources.SourceError{Kind: sources.Behind, Hash: c.file.Hash, File: c.path, Message: message}, nil)
	}
	return nil
}

// wasEmbedded reports whether one of the object's recent versions embeds f. This identifies leftover files, since an embedded file stays in
// the scripts folder after the script stops embedding it, for example after an undo. If storage fails, wasEmbedded returns false so that
// the file is kept.
func (c *comparison) wasEmbedded(ctx context.Context, f luahost.File) bool {
	const maxSearched = 100
	stored := c.w.Sources.Reader
	recent, err := stored.Versions(ctx, storage.VersionsQuery{Object: c.object, Limit: maxSearched})
	return err == nil && slices.ContainsFunc(recent, func(v storage.Version) bool {
		_, files, err := stored.Version(ctx, c.object, v.Number)
		return err == nil && files[f.Name] == string(f.Text)
	})
}

// removeFile removes the file of an object that was deleted or taken out of service.
func (c *comparison) removeFile(ctx context.Context, stored storage.ObjectInfo) error {
	if stored.Hash != "" && c.file.Hash != c.base.Hash { // a deleted object has no log
		if err := c.logContent(ctx, "had changes that were not stored, and was removed"); err != nil {
			return err
		}
	}
	err := c.w.folder.Remove(c.path, c.file.Text)
	if err == nil || errors.Is(err, scriptdir.ErrNotReplaced) || errors.Is(err, fs.ErrNotExist) {
		return c.match(ctx)
	}
	c.w.Log.Warn("cannot remove the file of a removed script; ignoring the file until it changes", "path", c.path, "error", err)
	c.w.bases.set(c.object, base{content: content{c.file.Path, c.file.Hash}})
	return c.w.editor.Resolve(ctx, c.object)
}

// diverged handles a file and stored code that have both changed. The file is left alone unless replacing it loses nothing.
func (c *comparison) diverged(ctx context.Context) error {
	if c.halfReplaced(ctx) {
		return c.pull(ctx)
	}
	merging := c.head.FileError.Kind == sources.Conflict // the author may have started to merge the file
	if !merging && c.isBroken() {
		if err := c.logContent(ctx, fmt.Sprintf("did not load and was replaced by version %d", c.head.Version)); err != nil {
			return err
		}
		return c.pull(ctx)
	}
	state := fmt.Sprintf("the file is based on version %d, but the newest version is %d", c.base.Version, c.head.Version)
	if c.base.Version == 0 {
		state = fmt.Sprintf("the file differs from the newest version (%d) and may be out of date", c.head.Version)
	}
	message := fmt.Sprintf("%s; merge that version's changes into the file and "+
		"run \"station save %s %s\" from the station's working directory, or delete the file to restore the newest version",
		state, c.object, c.w.folder.Path(c.path))
	c.w.editor.Report(ctx, c.edit(), sources.SourceError{Kind: sources.Conflict, Hash: c.file.Hash, File: c.path, Message: message}, nil)
	return nil
}

func (c *comparison) isBroken() bool {
	return errs.Is(c.w.editor.Check(c.edit()), errs.Source)
}

// halfReplaced reports whether the script and its embedded files are a mix of the base and the newest version, which means that the station
// crashed while it was replacing them.
func (c *comparison) halfReplaced(ctx context.Context) bool {
	v, err := c.w.Sources.Reader.Stored(ctx, c.object, c.base.Version)
	if err != nil { // keep the files
		return false
	}
	script, files := luahost.Split(c.file.Text)
	oldScript, oldFiles := luahost.Split(v.Text)
	newScript, newFiles := luahost.Split(c.head.Text)
	edited := func(f luahost.File) bool { return !contains(oldFiles, f) && !contains(newFiles, f) }
	return (bytes.Equal(script, oldScript) || bytes.Equal(script, newScript)) && !slices.ContainsFunc(files, edited)
}

// logContent copies a file into the object's log, before the file is replaced or removed.
func (c *comparison) logContent(ctx context.Context, event string) error {
	var text any = string(c.file.Text)
	if !utf8.Valid(c.file.Text) {
		text = c.file.Text // JSON encodes bytes as base64
	}
	message := fmt.Sprintf("%s %s; this entry contains its previous content", c.path, event)
	return c.w.editor.Warn(ctx, c.object, message, map[string]any{"code": "source_replaced", "path": c.path, "text": text})
}
