package sources

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// workingHash returns the hash of the working version, or an empty string if there is none. If storage has lost that
// version, it returns a value that matches no hash.
func (o *Manager) workingHash(ctx context.Context, info storage.ObjectInfo) (string, error) {
	switch info.Working {
	case 0:
		return "", nil
	case info.Head:
		return info.Hash, nil
	}
	list, err := o.Store.Versions(ctx, storage.VersionsQuery{Object: info.Object, Before: info.Working + 1, Limit: 1})
	switch {
	case err != nil:
		return "", err
	case len(list) == 0 || list[0].Number != info.Working:
		return "lost", nil
	}
	return list[0].Hash, nil
}

// reconcile applies the rules in DESIGN.md to an object or module and its script file; file is nil if the file is missing.
// reconcile is idempotent. It returns an error only if storage or the registry fails; any other problem is recorded as a
// source error. The caller holds the object's lock.
func (o *Manager) reconcile(ctx context.Context, at location, file *scriptdir.Script, info storage.ObjectInfo) error {
	info = o.withoutForeignWorking(info)
	removed := o.isRemoved(info)
	_, out := o.Lookup(at.object)
	untouched := o.isUntouched(at)
	switch {
	case file == nil:
		return o.reconcileMissing(ctx, at, info)
	case removed && o.Registry != nil && (out == nil || untouched): // Manager.follow handles the file
		return nil
	case removed && untouched:
		o.skipFile(at, "it was taken out of service")
		return nil
	case !removed && file.Hash == info.Hash:
		if err := o.recordPath(ctx, at, info.Head); err != nil { // the file may have moved
			return err
		}
		o.setForeign(at.object, false)
		if info.Working != info.Head {
			if err := o.Kernel.SetWorking(ctx, at.object, info.Head); err != nil {
				return err
			}
		}
		was := o.storedError(at.object)
		back := out != nil || was.Kind != ""
		err := o.serveNewest(ctx, at, file.Text, info)
		if err == nil && was.Kind == Refused && was.Hash != file.Hash && at.module == "" {
			err = o.fileRestored(ctx, at.object)
		}
		if err == nil && back && at.module == "" {
			o.logSaved(ctx, time.Now(), "script is live", "object", at.object, "path", at.path, "version", info.Head)
		}
		if err == nil && out != nil && o.watching { // a removed file has returned
			o.FileChanged(at.object, at.path, info.Head)
		}
		return err
	}
	foreign := untouched && o.Catalog != nil && info.Hash != ""
	if foreign {
		o.setForeign(at.object, true)
	}
	if untouched && (info.Hash != "" || o.watching || o.Catalog != nil) {
		if done, err := o.leftover(ctx, at, file, info); done || err != nil {
			return err
		}
	}
	held, err := o.workingHash(ctx, info)
	if err != nil {
		return err
	}
	half, err := o.halfReplaced(ctx, info, file.Text, untouched)
	if err != nil {
		return err
	}
	switch {
	case removed: // a new save restores a removed object
	case info.Hash != "" && file.Hash == held, half:
		return o.refresh(ctx, at, file, info)
	case foreign:
		return o.reportConflict(ctx, at, *file, o.withoutForeignWorking(info))
	// As far as the station can tell, the file is an edit of the newest version.
	case info.Hash == "", held == info.Hash, held == "" && !o.hasReplicaFolder():
	default:
		return o.reportConflict(ctx, at, *file, info)
	}
	return o.acceptEdit(ctx, at, *file, info)
}

// halfReplaced reports whether a script and its embedded files are a mix of the working version and the newest version,
// which means that the station crashed while replacing the files. If untouched is set, embedded files may also be missing.
func (o *Manager) halfReplaced(ctx context.Context, info storage.ObjectInfo, source []byte, untouched bool) (bool, error) {
	script, texts := luahost.Split(source)
	if info.Working == 0 || info.Working == info.Head && !untouched || len(texts) == 0 {
		return false, nil
	}
	known := map[string]bool{}
	for _, number := range []uint64{info.Working, info.Head} {
		v, err := o.Store.Version(ctx, info.Object, number)
		if err != nil && transient(err) {
			return false, err
		} else if err != nil { // the version is lost or damaged
			continue
		}
		old, parts := luahost.Split(v.Text)
		known[string(old)] = true
		for _, t := range parts {
			known[t.Name+"\x00"+string(t.Text)] = true
		}
	}
	return known[string(script)] && !slices.ContainsFunc(texts, func(t luahost.File) bool {
		return !known[t.Name+"\x00"+string(t.Text)] && (!untouched || t.Problem == "")
	}), nil
}

// reconcileMissing reconciles an object whose file is missing.
func (o *Manager) reconcileMissing(ctx context.Context, at location, info storage.ObjectInfo) error {
	s, out := o.Lookup(at.object)
	withdrawn := out == nil && info.Hash != "" && !o.isRemoved(info)
	switch {
	case info.Hash == "", o.isRemoved(info):
	case info.Working != info.Head: // the newest version was never in the file
		return o.refresh(ctx, at, nil, info)
	case !o.hasReplicaFolder():
	case o.Catalog != nil && !o.watching: // an empty folder is normal after a takeover
		return o.refresh(ctx, at, nil, info)
	case !s.hasFile, o.Folder.Untouched(at.path): // the file was not removed on purpose
		o.Log.Warn(fmt.Sprintf(
			"restoring a missing script; to delete it on all stations, run \"station rm %s\"", at.object),
			"path", at.path)
		return o.refresh(ctx, at, nil, info)
	default:
		if err := o.withdraw(ctx, at, info); err != nil {
			return err
		}
	}
	if at.module != "" {
		o.modules.edited = true
	}
	o.Folder.Forget(at.path)
	o.remove(at)
	if withdrawn {
		o.FileChanged(at.object, at.path, 0)
	}
	return nil
}

// leftover handles a script file that has not been written since the station started. Such a file might date from before an
// outage, or come from an older container image. done is false if the file was edited while the station was down.
func (o *Manager) leftover(ctx context.Context, at location, file *scriptdir.Script, info storage.ObjectInfo) (done bool, err error) {
	switch {
	case info.Hash != "":
	case o.Catalog != nil && info.Head > 0:
		o.skipFile(at, "its object was deleted")
		return true, nil
	case o.Catalog != nil:
		if o.joined {
			o.skipFile(at, "the database already had scripts when this station first connected to it")
		}
		return o.joined, nil
	default:
		source, known := o.Registry.Source(at.object)
		switch {
		case source.Deleted:
			o.skipFile(at, "its object was deleted in the cluster")
		case o.joined && !known:
			o.skipFile(at, "it was already here when the station joined the cluster")
		}
		return o.joined || source.Deleted, nil // for a known object, the registry will deliver the source
	}
	number, err := o.numberOf(ctx, at.object, file.Hash)
	if err != nil || number == 0 {
		return false, err
	}
	if info.Working == info.Head {
		o.Log.Warn(fmt.Sprintf(
			"replacing an outdated script with the newest version; to go back, run \"station rollback %s %d\"",
			at.object, number), "path", at.path)
	}
	return true, o.refresh(ctx, at, file, info)
}

// skipFile ignores a file until the file is saved again.
func (o *Manager) skipFile(at location, why string) {
	o.Folder.Leave(at.path)
	o.Log.Warn("script was not published, because "+why+"; save it again to publish it to all stations",
		"object", at.object, "path", at.path)
}

// numberOf returns the number of the newest version with the given hash, or 0 if there is none.
func (o *Manager) numberOf(ctx context.Context, object id.Object, hash string) (number uint64, err error) {
	err = model.EachVersion(ctx, o.Store, object, func(v *storage.Version) bool {
		if v.Hash == hash {
			number = v.Number
		}
		return number > 0
	})
	return number, err
}

// isRemoved reports whether the registry or the catalog says that an object or module is out of service.
func (o *Manager) isRemoved(info storage.ObjectInfo) bool {
	if o.Catalog != nil {
		return info.Hash != "" && o.placementOf(info.Object).Removed == info.Head
	}
	return o.registered(info.Object).Removed
}

// refresh writes the newest version to an outdated or missing file, and serves that version.
func (o *Manager) refresh(ctx context.Context, at location, file *scriptdir.Script, info storage.ObjectInfo) error {
	head, err := o.Store.Version(ctx, at.object, info.Head)
	if err != nil {
		return err
	}
	// An imported source that is not Lua is not written to a file. The object waits until a Lua script is saved.
	if _, err := luahost.Compile(head.Text); err != nil && info.Working == 0 && at.module == "" {
		return o.Kernel.SetWorking(ctx, at.object, info.Head)
	}
	var old []byte
	if file != nil {
		old = file.Text
	}
	isStored := func(f luahost.File) bool { return o.wasEmbedded(ctx, at.object, f) }
	switch err := o.Folder.Replace(at.path, old, head.Text, isStored); {
	case errors.Is(err, scriptdir.ErrNotReplaced): // the file has just changed; the watcher will report it
	case err != nil:
		if err := o.serveNewest(ctx, at, head.Text, info); err != nil {
			return err
		}
		t := SourceError{
			Kind:    Behind,
			File:    at.path,
			Serving: info.Head,
			Message: fmt.Sprintf("the file could not be replaced by version %d: %v", info.Head, err),
		}
		if file != nil {
			t.Hash = file.Hash
		}
		o.reportError(ctx, at, t)
		return nil
	default:
		if err := o.Kernel.SetWorking(ctx, at.object, info.Head); err != nil {
			return err
		}
		o.setForeign(at.object, false)
		o.logSaved(ctx, head.Time, "script was replaced by its newest version", "object", at.object, "path", at.path, "version", info.Head)
		defer o.sawFile(at.object)
	}
	return o.serveNewest(ctx, at, head.Text, info)
}

// wasEmbedded reports whether one of an object's recent versions embeds f. This identifies leftover files, since an embedded file stays in
// the scripts folder after the script stops embedding it, for example after an undo. If storage fails, wasEmbedded returns false so that
// the file is kept.
func (o *Manager) wasEmbedded(ctx context.Context, object id.Object, f luahost.File) bool {
	const maxSearched = 100
	recent, err := o.Store.Versions(ctx, storage.VersionsQuery{Object: object, Limit: maxSearched})
	return err == nil && slices.ContainsFunc(recent, func(v storage.Version) bool {
		v, err := o.Store.Version(ctx, object, v.Number)
		_, files := split(v.Text)
		return err == nil && files[f.Name] == string(f.Text)
	})
}

// serveNewest serves the newest version with its pinned modules, and clears the source error.
func (o *Manager) serveNewest(ctx context.Context, at location, text []byte, info storage.ObjectInfo) error {
	if at.module != "" {
		o.setModule(at, luahost.CompileModule(at.module, text), text, info.Head)
		if o.storedError(at.object).Kind != "" { // scripts may be waiting for the file; see checkModuleFiles
			o.modules.changed, o.modules.edited = true, true
		}
		o.clearError(at)
		return nil
	}
	if s, err := o.Find(at.object); err == nil && s.Version == info.Head && s.Path == at.path {
		o.sites.accept(at.path)
		o.putSite(s) // see freeNames
		o.clearError(at)
		return nil
	}
	var uses []storage.Use
	if mentionsRequire(text) {
		var err error
		if uses, err = o.headUses(ctx, at.object); err != nil {
			return err
		}
	}
	p, err := o.pinned(ctx, at.path, text, uses)
	if err == nil {
		o.serve(at, info.Head, info.Hash, uses, p)
		o.clearError(at)
	}
	return err
}

// acceptEdit stores an edited file as the newest version.
func (o *Manager) acceptEdit(ctx context.Context, at location, file scriptdir.Script, info storage.ObjectInfo) error {
	if o.Registry != nil && !o.watching { // startup must not wait for the registry
		o.Folder.Again(at.path, 0)
		if info.Hash == "" {
			return nil
		}
		_, err := o.serveLastGood(ctx, at, file.Text, info, nil)
		return err
	}
	p := o.script(at.path, file.Text)
	if at.module != "" {
		p = o.requiring(at, file.Text)
	}
	var done registry.Published
	err := luahost.CheckText(at.path, file.Text)
	if err == nil && at.module == "" && info.Hash != "" {
		err = o.checkModuleFiles(p)
	}
	if err == nil {
		done, err = o.install(ctx, at, at.edit(info.Head, storage.Version{
			Author:  "station",
			Message: readFrom + at.path + o.changedTexts(at, file.Text),
			Hash:    file.Hash,
			Text:    file.Text,
		}), p, true)
	}
	if errs.Is(err, errs.Source) {
		return o.refuse(ctx, at, file.Text, info, err)
	}
	if err != nil {
		return err
	}
	o.setForeign(at.object, false)
	o.clearError(at)
	if o.watching || len(o.heads) > 0 {
		o.FileChanged(at.object, at.path, done.Version.Number)
	}
	return nil
}

// changedTexts returns a suffix for the version message, listing the files that differ from the running version. The suffix
// is empty if no embedded file has changed.
func (o *Manager) changedTexts(at location, source []byte) string {
	s, err := o.Lookup(at.object)
	if err != nil || s.Version == 0 {
		return ""
	}
	was, before := luahost.Split(s.Text)
	script, texts := luahost.Split(source)
	var changed []string
	if !bytes.Equal(was, script) {
		changed = append(changed, at.path)
	}
	for _, t := range texts {
		if !slices.ContainsFunc(before, func(b luahost.File) bool { return b.Name == t.Name && bytes.Equal(b.Text, t.Text) }) {
			changed = append(changed, t.Name)
		}
	}
	if len(changed) == 0 || len(changed) == 1 && changed[0] == at.path {
		return ""
	}
	return textutil.Clip(" (changed: "+strings.Join(changed, ", "), MaxMessage/2) + ")"
}

// serveLastGood keeps an object in service when its script file cannot be served. It returns the version that the object
// runs: the current version, or else the newest stored version. If neither version loads, calls to the object return the
// error, so that the script's author sees the problem.
func (o *Manager) serveLastGood(ctx context.Context, at location, text []byte, info storage.ObjectInfo, why error) (uint64, error) {
	if s, err := o.Lookup(at.object); err == nil && s.Version > 0 {
		return s.Version, nil
	}
	if info.Hash != "" {
		head, err := o.Store.Version(ctx, at.object, info.Head)
		if err != nil {
			return 0, err
		}
		if at.module != "" {
			o.setModule(at, luahost.CompileModule(at.module, head.Text), head.Text, info.Head)
			return info.Head, nil
		}
		p, err := o.pinned(ctx, at.path, head.Text, head.Uses)
		if err != nil {
			return 0, err
		}
		err = p.loads()
		if err == nil {
			o.serve(at, head.Number, head.Hash, head.Uses, p)
			return head.Number, nil
		}
		why = cmp.Or(why, err)
	}
	o.serveError(at, text, info, why)
	return 0, nil
}

// serveError makes an object or module fail with the given error. text is nil if the source is not at fault.
func (o *Manager) serveError(at location, text []byte, info storage.ObjectInfo, why error) {
	switch {
	case at.module != "":
		o.setModule(at, luahost.Module{
			Err: errs.Wrap(errs.Source, "sources", why, "The module %s is out of service: %s", at.path, errs.From(why).Text()),
		}, text, 0)
	case text == nil:
		o.serve(at, 0, info.Hash, nil, o.failing(nil, outOfService(at.object, why)))
	default:
		o.serve(at, 0, storage.Hash(text), nil, o.failing(text, why))
	}
}

// remove takes an object or module out of service. Its stored data is kept.
func (o *Manager) remove(at location) {
	o.clearError(at)
	if _, err := o.Lookup(at.object); err != nil {
		return
	}
	if at.module != "" {
		o.dropModule(at)
		return
	}
	o.Kernel.Withdraw(at.object)
	o.drop(at.object)
	o.Log.Info("script was removed; its object is out of service, but keeps its data", "object", at.object, "path", at.path)
}
