package sources

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/code/sites"
	"github.com/dbbasic/station/framework/internal/sorted"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Index lists the objects and modules that are in service. It is safe for concurrent use.
type Index struct {
	changes *changefeed.Feed

	mu  sync.RWMutex
	all sorted.Map[id.Object, Served]
}

// Served is an object in service, or a module.
type Served struct {
	model.Source
	Script *Script // nil for a module
	Shares bool    // the script might set object.cors
	uses   []storage.Use

	unreadable error // why storage cannot provide the newest version; if set, Version is 0

	Lifetime context.Context // done once the Index has replaced or dropped this entry
	end      context.CancelFunc
}

// Lookup returns an object in service, or a module. It returns errs.NotFound if neither exists, and errs.Invalid for a
// malformed ID.
func (x *Index) Lookup(object id.Object) (Served, error) {
	x.mu.RLock()
	s, ok := x.all.Get(object)
	x.mu.RUnlock()
	if ok {
		return s, nil
	}
	if _, err := id.ParseObject(string(object)); err != nil {
		return s, err
	}
	return s, noSuchObject(object)
}

func noSuchObject(object id.Object) error {
	return errs.New(errs.NotFound, "", "There is no object %q on this station.", object)
}

// lookupAny is like Lookup, but also accepts an instance, as Find does.
func (x *Index) lookupAny(object id.Object) (Served, error) {
	if object.IsInstance() {
		return x.findScript(object)
	}
	return x.Lookup(object)
}

// Find is like Lookup, but returns errs.NotFound for a module. For an instance, which need not exist, it returns the entry of the script.
func (x *Index) Find(object id.Object) (Served, error) {
	s, err := x.lookupAny(object)
	if err == nil && s.Script == nil {
		return Served{}, noSuchObject(object)
	}
	return s, err
}

// findSite implements sites.Access.Find.
func (x *Index) findSite(object id.Object) (sites.Object, error) {
	s, err := x.Find(object)
	if err != nil {
		return sites.Object{}, err
	}
	return sites.Object{Script: s.Script, OutOfService: s.OutOfService(), MayShare: s.Shares, MayMount: s.Script.mayHaveMounts}, nil
}

// CheckInService returns the error that Find would return.
func (x *Index) CheckInService(object id.Object) error {
	_, err := x.Find(object)
	return err
}

// Current returns the source of an object or module. It returns the same errors as Lookup.
func (x *Index) Current(object id.Object) (s model.Source, isModule bool, err error) {
	served, err := x.lookupAny(object)
	return served.Source, served.Script == nil, err
}

// HasLog implements logs.Objects.
func (x *Index) HasLog(object id.Object) error {
	_, err := x.lookupAny(object)
	return err
}

// Logged implements logs.Objects.
func (x *Index) Logged() []id.Object {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.all.Keys()
}

// Count returns the number of objects in service.
func (x *Index) Count() (n int) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.all.Scan(func(_ id.Object, s Served) bool {
		if s.Script != nil {
			n++
		}
		return true
	})
	return n
}

// PathOf returns the path of an object's script, or an empty string if the object is not in service.
func (x *Index) PathOf(object id.Object) string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	s, _ := x.all.Get(object)
	return s.Path
}

// Page returns a page of the objects in a scope, in ID order, and reports whether more follow. A limit of 0 means no limit.
func (x *Index) Page(q storage.ObjectsQuery, only token.Scope) (page []model.Source, more bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.all.Ascend(max(id.Object(q.Prefix), q.After), func(object id.Object, s Served) bool {
		switch {
		case !strings.HasPrefix(string(object), q.Prefix):
			return false
		case object == q.After || s.Script == nil || !only.Contains(object):
			return true
		case q.Limit > 0 && len(page) == q.Limit:
			more = true
			return false
		}
		page = append(page, s.Source)
		return true
	})
	return page, more
}

// mentions reports whether a word might occur in a script or in one of its modules. Callers use it to avoid loading a script: if the word
// does not occur, the script cannot declare a field with that name.
func (x *Index) mentions(s Served, word string) bool {
	return bytes.Contains(s.Text, []byte(word)) || slices.ContainsFunc(s.uses, func(u storage.Use) bool {
		module, err := x.Lookup(u.Module)
		return err != nil || module.Version == 0 || module.Hash != u.Hash || bytes.Contains(module.Text, []byte(word))
	})
}

// Source returns the script of an object or module, and the files embedded from the script's own folder, keyed by name.
func (x *Index) Source(object id.Object) (model.Source, map[string]string, error) {
	s, err := x.Lookup(object)
	if err == nil {
		err = s.OutOfService() // a missing source must not look like an empty script
	}
	if err != nil {
		return model.Source{}, nil, err
	}
	var files map[string]string
	s.Text, files = split(s.Text)
	return s.Source, files, nil
}

// AwaitVersion waits until this station runs at least the given version of an object. If version is 0, it waits
// until the object is deleted.
func (x *Index) AwaitVersion(ctx context.Context, object id.Object, version uint64) {
	for {
		s, err := x.Lookup(object)
		if version == 0 && err != nil || version > 0 && err == nil && s.Version >= version || !timeutil.Sleep(ctx, followPause) {
			return
		}
	}
}

// Fingerprint returns a hash that changes whenever a version goes into or out of service. It is the same on all stations of a
// cluster that have received the same changes.
func (x *Index) Fingerprint() string {
	h := sha256.New()
	for _, s := range x.All() {
		_, _ = fmt.Fprintln(h, s.Object, s.Version, s.Hash) // writing to a hash cannot fail
	}
	return hex.EncodeToString(h.Sum(nil))
}

// Module is a module in service, or an embedded file in lib/.
type Module struct {
	model.Source
	Users []User // in ID order
}

// User is an object that uses a module.
type User struct {
	Object  id.Object
	Version uint64 // the module version that the object runs with
}

// Modules returns the modules in a scope, in ID order, each with its users in that scope.
func (x *Index) Modules(only token.Scope) (all []Module) {
	users := map[id.Object][]User{}
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.all.Scan(func(object id.Object, s Served) bool {
		if !only.Contains(object) {
			return true
		}
		if s.Script == nil {
			all = append(all, Module{Source: s.Source})
		}
		for _, u := range s.uses {
			users[u.Module] = append(users[u.Module], User{object, u.Version})
		}
		return true
	})
	for i := range all {
		all[i].Users = users[all[i].Object]
	}
	return all
}

// Users returns the objects in service that use a module.
func (x *Index) Users(module id.Object) (users []id.Object) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	x.all.Scan(func(object id.Object, s Served) bool {
		if slices.ContainsFunc(s.uses, func(u storage.Use) bool { return u.Module == module }) {
			users = append(users, object)
		}
		return true
	})
	return users
}

// isStored reports whether the entry stands for a stored version, rather than for a workspace file that has never loaded.
func (s *Served) isStored() bool { return s.Version > 0 || s.unreadable != nil }

// All returns the objects and modules that have a version in service, in ID order.
func (x *Index) All() []Served {
	return slices.DeleteFunc(x.listed(), func(s Served) bool { return s.Version == 0 })
}

// listed is like All, but includes the entries that have no version to run.
func (x *Index) listed() []Served {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.all.Values()
}

func (x *Index) put(s Served) {
	s.Lifetime, s.end = context.WithCancel(context.Background())
	x.mu.Lock()
	if was, ok := x.all.Set(s.Object, s); ok {
		was.end()
	}
	x.mu.Unlock()
	x.changes.Touch(s.Object)
}

func (x *Index) drop(object id.Object) {
	x.mu.Lock()
	if was, ok := x.all.Delete(object); ok {
		was.end()
	}
	x.mu.Unlock()
	x.changes.Touch(object)
}
