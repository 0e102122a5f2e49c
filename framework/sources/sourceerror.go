package sources

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// refuse reports that a file does not load, and keeps the last good version in service. text is nil if the file cannot
// be read.
func (o *Manager) refuse(ctx context.Context, at location, text []byte, info storage.ObjectInfo, why error) error {
	serving, err := o.serveLastGood(ctx, at, text, info, why)
	if err != nil {
		return err
	}
	e := errs.From(why)
	file, line, message := luahost.Place(e.Text())
	t := SourceError{Kind: Refused, File: cmp.Or(file, at.path), Line: cmp.Or(line, e.Line), Message: message, Serving: serving}
	if text != nil {
		t.Hash = storage.Hash(text)
	}
	o.reportError(ctx, at, t)
	return nil
}

// reportConflict reports that a file was edited from an outdated version, and leaves the file unchanged. If the file does
// not load, it is replaced instead.
func (o *Manager) reportConflict(ctx context.Context, at location, file scriptdir.Script, info storage.ObjectInfo) error {
	if replaced, err := o.replaceBroken(ctx, at, file, info); replaced || err != nil {
		return err
	}
	serving, err := o.serveLastGood(ctx, at, file.Text, info, nil)
	if err != nil {
		return err
	}
	base := fmt.Sprintf("the file is based on version %d, but the newest version is %d", info.Working, info.Head)
	if info.Working == 0 {
		base = fmt.Sprintf("the file differs from the newest version (%d) and may be out of date", info.Head)
	}
	message := fmt.Sprintf("%s; merge that version's changes into the file and "+
		"run \"station save %s %s\" from the station's working directory, or delete the file to restore the newest version",
		base, at.object, o.Folder.Path(at.path))
	o.reportError(ctx, at, SourceError{Kind: Conflict, Hash: file.Hash, File: at.path, Serving: serving, Message: message})
	return nil
}

// replaceBroken overwrites a file that fails to load, using the newest version, which was saved elsewhere. It reports
// whether the file was replaced.
func (o *Manager) replaceBroken(ctx context.Context, at location, file scriptdir.Script, info storage.ObjectInfo) (bool, error) {
	if broken, err := o.logBrokenText(ctx, at, file, info.Head); !broken || err != nil {
		return false, err
	}
	return true, o.refresh(ctx, at, &file, info)
}

// logBrokenText copies a file that fails to load into the object's log before the file is overwritten, and reports whether
// a copy was made. A file that is in conflict is skipped, because the author may have started merging it.
func (o *Manager) logBrokenText(ctx context.Context, at location, file scriptdir.Script, version uint64) (broken bool, err error) {
	if o.storedError(at.object).Kind == Conflict {
		return false, nil
	}
	p := o.script("", file.Text)
	if at.module != "" {
		p = o.requiring(at, file.Text)
	}
	if _, err := p.check(); !errs.Is(err, errs.Source) {
		return false, err
	}
	var text any = string(file.Text)
	if !utf8.Valid(file.Text) {
		text = file.Text // JSON encodes bytes as base64
	}
	message := fmt.Sprintf("%s did not load and was replaced by version %d; this entry contains its previous content", at.path, version)
	err = o.logToObject(ctx, at.object, storage.Warning, message, map[string]any{"code": "source_replaced", "path": at.path, "text": text})
	return err == nil, err
}

func (o *Manager) logToObject(ctx context.Context, object id.Object, level storage.Level, message string, fields map[string]any) error {
	text, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	return o.Kernel.AppendLog(ctx, object, level, message, text)
}

// reportError records a source error. It logs each error once, to the station's log and, if possible, to the object's
// log.
func (o *Manager) reportError(ctx context.Context, at location, t SourceError) {
	t.Time = time.Now().UTC().Truncate(time.Microsecond)
	o.mu.Lock()
	was := o.sourceErrors[at.object]
	again := was.Kind == t.Kind && was.Hash == t.Hash && was.Message == t.Message
	if again {
		t.Time = was.Time
	}
	o.sourceErrors[at.object] = t
	o.mu.Unlock()
	if again {
		return
	}
	o.Changes.Touch(at.object)
	log, message := o.Log.Error, map[SourceErrorKind]string{
		Refused: "script does not load", Conflict: "script is in conflict",
		Pending: "object is out of service", Behind: "script file is out of date",
	}[t.Kind]
	if t.Kind == Pending && t.Serving > 0 {
		log, message = o.Log.Warn, "script is not live yet; retrying"
	}
	text := t.place() + ": " + t.Message
	if at.module != "" {
		log(strings.NewReplacer("script", "module", "object", "module").Replace(message),
			"module", at.module, "path", at.path, "kind", t.Kind, "serving_version", t.Serving, "error", text)
		return
	}
	log(message, "object", at.object, "path", at.path, "serving_version", t.Serving, "error", text)
	if t.Kind == Pending {
		return // the object's log cannot be written without storage
	}
	err := o.logToObject(ctx, at.object, storage.Error, text, map[string]any{
		"code": "source_" + string(t.Kind), "path": at.path, "file": t.File, "line": t.Line, "serving_version": t.Serving,
	})
	if err != nil {
		o.Log.Warn("cannot write a source error to the object's log", "object", at.object, "error", err)
	}
}

// place returns the file and, if known, the line of the error.
func (t *SourceError) place() string {
	if t.Line == 0 {
		return t.File
	}
	return fmt.Sprintf("%s:%d", t.File, t.Line)
}

// clearError clears an object's source error once the object is running the code in its file.
func (o *Manager) clearError(at location) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, had := o.sourceErrors[at.object]; had {
		delete(o.sourceErrors, at.object)
		o.Changes.Touch(at.object)
	}
	delete(o.unsure, at.object)
}

// storedError returns the recorded source error of an object. Kind is empty if there is none.
func (o *Manager) storedError(object id.Object) SourceError {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.sourceErrors[object]
}

// SourceErrors returns the recorded source errors of all objects and modules. Unlike SourceError, it does not detect
// two files that map to the same object.
func (o *Manager) SourceErrors() map[id.Object]SourceError {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return maps.Clone(o.sourceErrors)
}

// SourceError returns an object's recorded source error, or else an error about a second file that maps to the same
// object. Kind is empty if there is neither.
func (o *Manager) SourceError(s Served) SourceError {
	t := o.storedError(s.Object)
	if t.Kind != "" {
		return t
	}
	for _, twin := range o.Folder.Twins(s.Object) {
		if twin.Path != s.Path {
			left := scriptdir.Twice{Object: s.Object, Path: twin.Path, Other: s.Path}
			return SourceError{Kind: Refused, Time: twin.Changed, File: twin.Path, Message: left.Error(), Serving: s.Version}
		}
	}
	return t
}

// maxQuoted is the maximum number of bytes that a health problem quotes from an error message.
const maxQuoted = 300

// HealthReasons reports the source errors as health problems.
func (o *Manager) HealthReasons(context.Context) (all []health.Reason) {
	for object, t := range o.SourceErrors() {
		r := health.Reason{Kind: health.ReasonScript, Grade: health.Warning, Object: object, Since: t.Time}
		serves := fmt.Sprintf("version %d is still running", t.Serving)
		if t.Serving == 0 {
			r.Grade, serves = health.Critical, "no version is running"
		}
		r.Problem = fmt.Sprintf("The script file for %s is not live (%s), and %s. Error in %s: %s",
			object, t.Kind, serves, t.place(), health.Ended(textutil.Clip(t.Message, maxQuoted)))
		all = append(all, r)
	}
	return all
}
