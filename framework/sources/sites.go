package sources

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// sites says which object visitors find at a host name. A script must run to say which names it has. So the station asks
// each script that may have some once, when it is put into service, and whoever looks up a name waits for the answers.
type sites struct {
	mu      sync.RWMutex
	names   map[string][]id.Object // objects that have a name: visitors find the first one
	all     map[id.Object]*site    // objects in service that may have names
	unasked map[id.Object]bool     // of all
	settled chan struct{}          // closed once unasked is empty; nil while it is
	wake    chan struct{}          // tells resolveSites of something in unasked
	known   atomic.Bool            // the scripts of the start have been asked: of two with one name, the older has it
	refused map[string][]string    // files that were refused, since another object has a name of theirs: their paths and names

	saving sync.Mutex // held while a script with names is saved; taken before mu
}

type site struct {
	script *Script   // in service
	names  []string  // that the last script had that could be asked
	born   time.Time // when the first version of the object was saved, which is the same on all stations of a cluster
}

func newSites() sites {
	return sites{
		names:   map[string][]id.Object{},
		all:     map[id.Object]*site{},
		unasked: map[id.Object]bool{},
		wake:    make(chan struct{}, 1),
		refused: map[string][]string{},
	}
}

// settleTime is how long a question waits for the answers of scripts.
const settleTime = 5 * time.Second

// lateTime is when a script is asked again that did not load in time. A variable, since tests have less.
var lateTime = 10 * time.Second

// Site gives the object that visitors find at a host name or an address, which is in lower case and without a port; empty if
// there is none. Errors: errs.Unavailable if scripts still load.
func (o *Manager) Site(ctx context.Context, name string) (id.Object, error) {
	s := &o.sites
	if object := s.find(name); s.known.Load() && s.isResolved(object) {
		return object, nil
	}
	if err := s.settle(ctx); err != nil {
		return "", err
	}
	s.known.Store(true)
	return s.find(name), nil
}

// isResolved reports whether an object has said which names it has, so that nobody need wait for the scripts of others.
func (s *sites) isResolved(object id.Object) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.all[object] != nil && !s.unasked[object]
}

func (s *sites) find(name string) id.Object {
	name = strings.TrimSuffix(name, ".")
	if strings.Contains(name, ":") { // an address of IPv6 can be written in many ways
		if a, err := netip.ParseAddr(name); err == nil {
			name = a.Unmap().String()
		}
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if have := s.names[name]; len(have) > 0 {
		return have[0]
	}
	return ""
}

// settle waits until the scripts in service have said which names they have. Errors: errs.Unavailable.
func (s *sites) settle(ctx context.Context) error {
	s.mu.RLock()
	settled := s.settled
	s.mu.RUnlock()
	if settled == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	select {
	case <-settled:
		return nil
	case <-ctx.Done():
		return &errs.Error{Kind: errs.Unavailable, RetryAfter: time.Second, Message: "The station is still loading scripts, and one of them may have this host name; try again."}
	}
}

// putSite has the script be asked that an object was put into service with. Until then the object keeps the names that it has.
func (o *Manager) putSite(served Served) {
	if !o.mentions(served, "host") { // it cannot set object.host
		o.dropSite(served.Object)
		return
	}
	s := &o.sites
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[served.Object] == nil {
		s.all[served.Object] = &site{}
	}
	s.all[served.Object].script = served.Script
	s.unasked[served.Object] = true
	if s.settled == nil {
		s.settled = make(chan struct{})
	}
	select {
	case s.wake <- struct{}{}:
	default: // it has been told
	}
}

// dropSite frees the names of an object that has left service, or whose script has none.
func (o *Manager) dropSite(object id.Object) {
	s := &o.sites
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[object] != nil {
		o.setHostNames(object, nil)
		delete(s.all, object)
		s.asked(object)
	}
}

// asked notes that nobody need wait for an object's script. The caller has the lock.
func (s *sites) asked(object id.Object) {
	delete(s.unasked, object)
	if len(s.unasked) == 0 && s.settled != nil {
		close(s.settled)
		s.settled = nil
	}
}

// resolveSites asks the scripts that are put into service for their names, until ctx ends.
func (o *Manager) resolveSites(ctx context.Context) {
	late := map[id.Object]*Script{} // that could not be asked
	var retry <-chan time.Time
	for {
		if len(late) > 0 && retry == nil {
			retry = time.After(lateTime)
		}
		some := map[id.Object]*Script{}
		select {
		case <-ctx.Done():
			return
		case <-retry:
			some, late, retry = late, some, nil
		case <-o.sites.wake:
			o.sites.mu.RLock()
			for object := range o.sites.unasked {
				some[object] = o.sites.all[object].script
			}
			o.sites.mu.RUnlock()
		}
		var mu sync.Mutex
		_ = forEachParallel(ctx, slices.Collect(maps.Keys(some)), func(ctx context.Context, object id.Object) error { // the error is that of ctx
			if !o.resolveSite(ctx, object, some[object]) {
				mu.Lock()
				defer mu.Unlock()
				late[object] = some[object]
			}
			return nil
		})
	}
}

// resolveSite has an object have the names that its script says, and reports whether that could be found out.
func (o *Manager) resolveSite(ctx context.Context, object id.Object, script *Script) bool {
	names, born, err := o.namesOf(ctx, object, script)
	s := &o.sites
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[object] == nil || s.all[object].script != script || ctx.Err() != nil { // another one is asked
		return true
	}
	if err != nil {
		if s.unasked[object] {
			o.Log.Warn("an object has no host name yet, since its script could not be loaded; that is tried again", "object", object, "error", err)
		}
		s.asked(object)
		return false
	}
	s.all[object].born = born
	o.setHostNames(object, names)
	s.asked(object)
	return true
}

// namesOf gives the host names that a script has, and when the first version of its object was saved.
func (o *Manager) namesOf(ctx context.Context, object id.Object, script *Script) (names []string, born time.Time, err error) {
	d, err := o.Declared(ctx, script)
	switch {
	case err != nil:
		return nil, born, err
	case d.Late:
		return nil, born, errors.New("it takes too long")
	case len(d.Hosts) == 0:
		return nil, born, nil
	}
	err = model.EachVersion(ctx, o.Store, object, func(v *storage.Version) bool { born = v.Time; return false })
	return d.Hosts, born, err
}

// setHostNames gives an object the names that its script has. If others have one too, visitors find the oldest object there. The
// caller has the lock.
func (o *Manager) setHostNames(object id.Object, names []string) {
	s := &o.sites
	one := s.all[object]
	had := one.names
	one.names = names
	for _, name := range names {
		if slices.Contains(had, name) {
			continue
		}
		have := append([]id.Object{object}, s.names[name]...)
		slices.SortFunc(have, func(a, b id.Object) int { return cmp.Or(s.all[a].born.Compare(s.all[b].born), cmp.Compare(a, b)) })
		if s.names[name] = have; len(have) > 1 {
			o.Log.Error("several objects have the same name in object.host; visitors find the oldest one", "host", name, "found", have[0], "not_found", have[1:],
				"what_to_do", "take the name out of the other scripts")
		}
	}
	freed := false
	for _, name := range had {
		if slices.Contains(names, name) {
			continue
		}
		freed = true
		s.names[name] = slices.DeleteFunc(s.names[name], func(other id.Object) bool { return other == object })
		if len(s.names[name]) == 0 {
			delete(s.names, name)
		}
	}
	if freed {
		for path := range s.refused {
			o.Folder.Again(path, 0)
		}
		clear(s.refused)
	}
}

// claimNames says why a script may not be saved with the names that it has: another object has one. Until the function that it
// gives is called, no other script with names is saved. A start refuses no name: of two objects that have one, the older keeps
// it. Errors: errs.Source; errs.Unavailable.
func (o *Manager) claimNames(ctx context.Context, at location, p *Script, names []string, fromFile bool) (release func(), err error) {
	s := &o.sites
	if len(names) == 0 || !o.watching {
		s.accept(at.path)
		return func() {}, nil
	}
	s.saving.Lock()
	defer func() {
		if err != nil {
			s.saving.Unlock()
		}
	}()
	if err := s.settle(ctx); err != nil {
		return nil, err
	}
	o.freeNames(at, names)
	for _, name := range names {
		if other := s.find(name); other != "" && other != at.object {
			if fromFile {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.refused[at.path] = names
			}
			return nil, p.nameTaken(name, other)
		}
	}
	s.accept(at.path)
	return s.saving.Unlock, nil
}

// freeNames takes names from objects whose files are gone: somebody has renamed the file, and the object leaves service in a moment.
// So it does where a file has a name no more, and waits for another one: two scripts may swap their names. If a file comes back as it
// was, so do the names.
func (o *Manager) freeNames(at location, names []string) {
	s := &o.sites
	free := map[location][]string{}
	for _, name := range names {
		had, err := o.Lookup(s.find(name))
		if err == nil && had.Object != at.object && had.hasFile && (!o.Folder.Has(had.Path) || s.releasedName(had.Path, name)) {
			from := location{object: had.Object, path: had.Path}
			free[from] = append(free[from], name)
		}
	}
	for from, names := range free {
		s.mu.Lock()
		if one := s.all[from.object]; one != nil {
			o.setHostNames(from.object, slices.DeleteFunc(slices.Clone(one.names), func(name string) bool { return slices.Contains(names, name) }))
		}
		s.mu.Unlock()
		o.Folder.Again(from.path, scriptdir.Quiet)
	}
}

// releasedName reports whether a file was refused that has a name no more.
func (s *sites) releasedName(path, name string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	names, refused := s.refused[path]
	return refused && !slices.Contains(names, name)
}

// accept notes that a file is refused no more.
func (s *sites) accept(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.refused, path)
}

// checkNames says why the script of an archive may make no new object: another one has a name of its.
func (o *Manager) checkNames(p *Script) error {
	vm, err := p.Load(nil)
	if err != nil {
		return err
	}
	defer vm.Close()
	names, err := vm.Hosts()
	for _, name := range names {
		if other := o.sites.find(name); other != "" {
			return p.program.HostError("`object.host` has %s, which is a name of the object %s already; delete that object first, or take the name out of its script and export it again", name, other)
		}
	}
	return err
}

func (s *Script) nameTaken(name string, other id.Object) error {
	return s.program.HostError("`object.host` has %s, which is a name of the object %s already; take it out of one of the two", name, other)
}
