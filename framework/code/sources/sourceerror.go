package sources

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// SourceError explains why an object does not run its newest code.
type SourceError struct {
	Kind    SourceErrorKind
	Time    time.Time // when the error first occurred, with microsecond precision
	Hash    string    // hash of the file's content; empty if unknown
	File    string    // the script or module with the error, relative to the scripts folder
	Line    int       // 0 if the error has no line number
	Message string
	Serving uint64 // the version that stays in service; 0 if none

	// Superseded means that an operator has saved or removed the object since this error was reported for its file.
	Superseded bool
	// Forcible means that the script loads, and that force would put it into service.
	Forcible bool
}

// SourceErrorKind classifies a SourceError.
type SourceErrorKind string

// The kinds of source errors.
const (
	Refused  SourceErrorKind = "refused"  // the guard refuses the file, or the object already has another file
	Conflict SourceErrorKind = "conflict" // the file is an edit of a version that is no longer the newest
	Pending  SourceErrorKind = "pending"  // the edit could not be stored or the object could not be read; the station will retry
	Behind   SourceErrorKind = "behind"   // the file could not be replaced by the newest version
	Broken   SourceErrorKind = "broken"   // the live version does not load on this station
)

// Refusal returns the source error for a script or module that was refused. If force would help, the message ends with command.
func Refusal(path, hash string, why error, command string) SourceError {
	e := errs.From(why)
	file, line, message := luahost.SplitPosition(e.Text())
	t := SourceError{Kind: Refused, Hash: hash, File: cmp.Or(file, path), Line: cmp.Or(line, e.Line), Message: message}
	if errors.Is(why, ErrNeedsForce) {
		t.Message, t.Forcible = message+": "+command, true
	}
	return t
}

// origin is the code that a source error is about. An object can have one error of each origin.
type origin int

const (
	inStorage origin = iota // the stored script is unreadable, or does not load with the newest modules
	inFile                  // the workspace's file is not in service
	inService               // the live version does not load
)

// Errors holds the current source errors. They are not stored, because startup finds them again.
type Errors struct {
	change  rpc.Action[id.Object, homeChange]
	log     *slog.Logger
	changes *changefeed.Feed

	mu  sync.RWMutex
	all [3]map[id.Object]SourceError // indexed by origin
}

func newErrors(o *Manager) *Errors {
	return &Errors{change: o.change, log: o.Log, changes: o.Changes, all: [3]map[id.Object]SourceError{{}, {}, {}}}
}

func (e *Errors) logToObject(ctx context.Context, object id.Object, level storage.Level, message string, fields map[string]any) error {
	text, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	return e.change(ctx, object, homeChange{Entry: &storage.Entry{Level: level, Message: message, Fields: text}})
}

// report records a source error. It logs each error once, to the station's log and, if possible, to the object's
// log.
func (e *Errors) report(ctx context.Context, from origin, at location, t SourceError) {
	t.Time = time.Now().UTC().Truncate(time.Microsecond)
	e.mu.Lock()
	was := e.all[from][at.object]
	again := was.Kind == t.Kind && was.Hash == t.Hash && was.Message == t.Message
	if again {
		t.Time, t.Superseded = was.Time, was.Superseded
	}
	e.all[from][at.object] = t
	e.mu.Unlock()
	if again {
		return
	}
	e.changes.Touch(at.object)
	log, message := e.log.Error, map[SourceErrorKind]string{
		Refused: "script does not load", Conflict: "script is in conflict",
		Pending: "object is out of service", Behind: "script file is out of date", Broken: "live script does not load",
	}[t.Kind]
	if t.Kind == Pending && t.Serving > 0 {
		log, message = e.log.Warn, "script is not live yet; retrying"
	}
	if t.Forcible {
		message = "script does not fit the stored data"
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
	err := e.logToObject(ctx, at.object, storage.Error, text, map[string]any{
		"code": "source_" + string(t.Kind), "path": at.path, "file": t.File, "line": t.Line, "serving_version": t.Serving,
	})
	if err != nil {
		e.log.Warn("cannot write a source error to the object's log", "object", at.object, "error", err) // health has the source error
	}
}

// place returns the file and, if known, the line of the error.
func (t *SourceError) place() string {
	if t.Line == 0 {
		return t.File
	}
	return fmt.Sprintf("%s:%d", t.File, t.Line)
}

func (e *Errors) clear(from origin, object id.Object) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, had := e.all[from][object]; had {
		delete(e.all[from], object)
		e.changes.Touch(object)
	}
}

// supersede sets Superseded on the error of an object's file, if there is one.
func (e *Errors) supersede(object id.Object) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if t, has := e.all[inFile][object]; has {
		t.Superseded = true
		e.all[inFile][object] = t
	}
}

func (e *Errors) get(from origin, object id.Object) SourceError {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return e.all[from][object]
}

// fileIsRefused reports whether an object's file has an edit that does not load.
func (e *Errors) fileIsRefused(object id.Object) bool {
	t := e.get(inFile, object)
	return t.Kind == Refused && t.Hash != "" && !t.Superseded
}

// Of returns an object's source error. Kind is empty if there is none.
func (e *Errors) Of(object id.Object) SourceError {
	return cmp.Or(e.get(inFile, object), e.get(inStorage, object), e.get(inService, object))
}

// All returns the source errors of all objects and modules, except those of the kind Broken.
func (e *Errors) All() map[id.Object]SourceError {
	e.mu.RLock()
	defer e.mu.RUnlock()
	all := maps.Clone(e.all[inStorage])
	maps.Copy(all, e.all[inFile])
	return all
}

// HealthReasons reports the source errors as health problems.
func (e *Errors) HealthReasons(context.Context) (all []health.Reason) {
	for object, t := range e.All() {
		r := health.Reason{Kind: health.ReasonScript, Grade: health.Warning, Object: object, Since: t.Time}
		serves := fmt.Sprintf("version %d is still running", t.Serving)
		if t.Serving == 0 {
			r.Grade, serves = health.Critical, "no version is running"
		}
		r.Problem = fmt.Sprintf("The script file for %s is not live (%s), and %s. The error is in %s.", object, t.Kind, serves, t.place())
		r.Advice = `Run "station check" in the station's folder for details.`
		if t.Forcible { // a check of the folder cannot see the data
			r.Advice = fmt.Sprintf(`Run "station logs %s" for details.`, object)
		}
		all = append(all, r)
	}
	e.mu.RLock()
	defer e.mu.RUnlock()
	for object, t := range e.all[inService] {
		all = append(all, health.LoadReason(object, t.place(), t.Time))
	}
	return all
}
