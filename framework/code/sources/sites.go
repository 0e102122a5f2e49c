package sources

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Sites maps host names to objects. A script's host names are known only after the script has loaded. Each script that might
// declare host names is therefore resolved once, when it is put into service, and lookups wait until that is done.
type Sites struct {
	index  *Index
	access *Access
	store  Store
	log    *slog.Logger
	domain string // see Options.Domain

	mu         sync.RWMutex
	names      map[string][]id.Object // objects that declare each name; visitors reach the first
	all        map[id.Object]*site    // objects in service that might have host names
	unresolved map[id.Object]bool     // objects in the all map that are not resolved yet
	settled    chan struct{}          // closed when unresolved becomes empty; nil if nothing is unresolved
	wake       chan struct{}          // wakes resolveSites when unresolved grows
	known      atomic.Bool            // the scripts found at startup are resolved, so the oldest owner of each name is known

	moving atomic.Bool // a Release is being applied; a name may briefly have two objects

	saving sync.Mutex // held while a script with host names is saved; taken before mu
}

type site struct {
	script *Script   // the script in service
	names  []string  // host names of the last script that was resolved
	born   time.Time // time of the object's first version; the same on all stations of a cluster
}

func newSites(o Options, index *Index, access *Access) *Sites {
	return &Sites{
		index:      index,
		access:     access,
		store:      o.Store,
		log:        o.Log,
		domain:     o.Domain,
		names:      map[string][]id.Object{},
		all:        map[id.Object]*site{},
		unresolved: map[id.Object]bool{},
		wake:       make(chan struct{}, 1),
	}
}

// settleTime is how long a lookup waits for scripts to be resolved.
const settleTime = 5 * time.Second

// lateTime is the delay before retrying a script that did not load in time. Tests shorten it.
var lateTime = 10 * time.Second

// Site returns the object that serves a host name or IP address, or an empty ID if there is none. name must be
// lowercase and have no port. Site returns errs.Unavailable if scripts are still loading.
func (s *Sites) Site(ctx context.Context, name string) (id.Object, error) {
	if object := s.match(name); s.known.Load() && s.isResolved(object.Script()) {
		return object, nil
	}
	if err := s.settle(ctx); err != nil {
		return "", err
	}
	s.known.Store(true)
	return s.match(name), nil
}

// match is like find, but a name that only a wildcard covers results in an instance, which need not exist.
func (s *Sites) match(name string) id.Object {
	label, parent, _ := strings.Cut(name, ".")
	if label == "*" {
		return ""
	}
	if object := s.find(name); object != "" {
		return object
	}
	object, _ := id.ParseObject(instance.Prefix(s.find("*."+parent)) + label) // empty without a wildcard, or for an invalid label
	return object
}

// CheckTenant returns errs.Conflict if a tenant's name under one of the wildcards is the host name of the station or of an ordinary object.
func (s *Sites) CheckTenant(ctx context.Context, tenant id.Object, wildcards []string) error {
	for _, wildcard := range wildcards {
		name := tenant.Name() + strings.TrimPrefix(wildcard, "*")
		owner, err := s.Site(ctx, name)
		if err != nil {
			return err
		}
		if name == s.domain || owner != "" && !owner.IsInstance() {
			return errs.New(errs.Conflict, "object_exists",
				"%q cannot be created, because %s is in use. Choose another name.", tenant, name)
		}
	}
	return nil
}

// HostNames returns the host names and IP addresses of all sites, in sorted order. It returns errs.Unavailable if scripts are
// still loading.
func (s *Sites) HostNames(ctx context.Context) ([]string, error) {
	if err := s.settle(ctx); err != nil {
		return nil, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Sorted(maps.Keys(s.names)), nil
}

// NamesOf returns the host names that a script serves, in the script's order. It fails like Site.
func (s *Sites) NamesOf(ctx context.Context, script id.Object) (names []string, err error) {
	if s.MayHaveHosts(script) && !s.isResolved(script) {
		if err := s.settle(ctx); err != nil {
			return nil, err
		}
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if one := s.all[script]; one != nil {
		names = slices.DeleteFunc(slices.Clone(one.names), func(name string) bool { return s.names[name][0] != script })
	}
	return names, nil
}

// isResolved reports whether an object's host names are known, in which case a lookup need not wait for other scripts.
func (s *Sites) isResolved(object id.Object) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.all[object] != nil && !s.unresolved[object]
}

func (s *Sites) find(name string) id.Object {
	name = strings.TrimSuffix(name, ".")
	if strings.Contains(name, ":") { // an IPv6 address has many spellings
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

// settle waits until all scripts in service are resolved. It returns errs.Unavailable on timeout.
func (s *Sites) settle(ctx context.Context) error {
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
		return &errs.Error{
			Kind:       errs.Unavailable,
			RetryAfter: time.Second,
			Message:    "The station is still loading scripts, and one of them may serve this host name. Try again.",
		}
	}
}

// putSite queues an object's new script for resolveSites. The object keeps its current host names until the script is resolved.
func (s *Sites) putSite(served Served) {
	if !s.index.mentions(served, "host") { // the script cannot set object.host
		s.dropSite(served.Object)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[served.Object] == nil {
		s.all[served.Object] = &site{}
	}
	s.all[served.Object].script = served.Script
	s.unresolved[served.Object] = true
	if s.settled == nil {
		s.settled = make(chan struct{})
	}
	select {
	case s.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// dropSite releases the host names of an object that has left service, or whose script declares none.
func (s *Sites) dropSite(object id.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[object] != nil {
		s.setHostNames(object, nil)
		delete(s.all, object)
		s.markResolved(object)
	}
}

// markResolved marks an object as resolved, so that lookups stop waiting for it. The caller holds s.mu.
func (s *Sites) markResolved(object id.Object) {
	delete(s.unresolved, object)
	if len(s.unresolved) == 0 && s.settled != nil {
		close(s.settled)
		s.settled = nil
	}
}

// resolveSites resolves the host names of scripts as they are put into service, until ctx is done.
func (s *Sites) resolveSites(ctx context.Context) {
	late := map[id.Object]*Script{} // scripts that could not be resolved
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
		case <-s.wake:
			some = s.pending()
		}
		var mu sync.Mutex
		// forEachParallel fails only when ctx is done.
		_ = forEachParallel(ctx, slices.Collect(maps.Keys(some)), func(ctx context.Context, object id.Object) error {
			if !s.resolveSite(ctx, object, some[object]) {
				mu.Lock()
				defer mu.Unlock()
				late[object] = some[object]
			}
			return nil
		})
	}
}

// pending returns the scripts that are not resolved yet.
func (s *Sites) pending() map[id.Object]*Script {
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := map[id.Object]*Script{}
	for object := range s.unresolved {
		all[object] = s.all[object].script
	}
	return all
}

// resolveAtStartup resolves the pending scripts before resolveSites runs, and leaves the failures to it.
func (s *Sites) resolveAtStartup(ctx context.Context) {
	for object, script := range s.pending() {
		if served, err := s.index.Lookup(object); err == nil && !s.resolveSite(ctx, object, script) {
			s.putSite(served)
		}
	}
}

// resolveSite assigns an object the host names that its script declares. It returns false if resolution must be retried.
func (s *Sites) resolveSite(ctx context.Context, object id.Object, script *Script) bool {
	names, born, err := s.namesOf(ctx, object, script)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[object] == nil || s.all[object].script != script || ctx.Err() != nil { // superseded, or shutting down
		return true
	}
	if err != nil {
		if s.unresolved[object] {
			s.log.Warn("cannot load an object's script to read its host names; retrying",
				"object", object, "error", err)
		}
		s.markResolved(object)
		return false
	}
	if slices.Contains(names, s.domain) { // the script is older than the setting, or comes from another station
		s.log.Error("an object declares the station's own host name in object.host; the object is not served under that name",
			"host", s.domain, "object", object, "what_to_do", "remove the name from the script, or change the domain setting")
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == s.domain })
	}
	s.all[object].born = born
	s.setHostNames(object, names)
	s.markResolved(object)
	return true
}

// namesOf returns the host names that an object serves with the given script, and the creation time of the object's first version. An
// object that was imported without its host names (Version.NoHosts) serves none until the script's text changes or a deployment finds the
// names unclaimed.
func (s *Sites) namesOf(ctx context.Context, object id.Object, script *Script) (names []string, born time.Time, err error) {
	d, err := s.access.Declared(ctx, script)
	switch {
	case err != nil:
		return nil, born, err
	case d.Late:
		return nil, born, errors.New("loading timed out")
	case len(d.Hosts) == 0:
		return nil, born, nil
	}
	newest, hidden := true, false
	err = model.EachVersion(ctx, s.store, object, func(v *storage.Version) bool {
		hidden = hidden || newest && v.NoHosts
		born, newest = v.Time, false
		return false
	})
	if hidden {
		return nil, born, err
	}
	return d.Hosts, born, err
}

// inheritsNoHosts reports whether a new version with the given hash takes over Version.NoHosts from the newest version.
func (s *Sites) inheritsNoHosts(ctx context.Context, object id.Object, hash string) (bool, error) {
	newest, err := headOf(ctx, s.store, object)
	return newest.NoHosts && newest.Hash == hash, err
}

// MayHaveHosts reports whether an object is in service with a script that might declare host names.
func (s *Sites) MayHaveHosts(object id.Object) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.all[object] != nil
}

// setHostNames replaces the host names of an object. If several objects declare a name, visitors reach the oldest object. The
// caller holds s.mu.
func (s *Sites) setHostNames(object id.Object, names []string) {
	one := s.all[object]
	had := one.names
	one.names = names
	for _, name := range names {
		if slices.Contains(had, name) {
			continue
		}
		have := append([]id.Object{object}, s.names[name]...)
		slices.SortFunc(have, func(a, b id.Object) int { return cmp.Or(s.all[a].born.Compare(s.all[b].born), cmp.Compare(a, b)) })
		s.names[name] = have
		if len(have) > 1 && !s.moving.Load() {
			s.log.Error("several objects declare the same name in object.host; visitors reach the oldest one",
				"host", name, "found", have[0], "not_found", have[1:],
				"what_to_do", "remove the name from the other scripts")
		}
	}
	for _, name := range had {
		if slices.Contains(names, name) {
			continue
		}
		s.names[name] = slices.DeleteFunc(s.names[name], func(other id.Object) bool { return other == object })
		if len(s.names[name]) == 0 {
			delete(s.names, name)
		}
	}
}

// claimHosts is the part of the guard that checks host names. If a step has any, it blocks other scripts with host names until release is
// called. It returns errs.Unavailable if scripts are still loading.
func (o *Manager) claimHosts(ctx context.Context, steps []*Step) (release func(), err error) {
	hasHosts := func(s *Step) bool { return len(s.hosts) > 0 }
	if !slices.ContainsFunc(steps, hasHosts) || o.fresh && o.started.IsZero() { // among the first scripts, the oldest object gets the name
		return func() {}, nil
	}
	s := o.Sites
	s.saving.Lock()
	if o.started.IsZero() {
		s.resolveAtStartup(ctx)
	} else {
		err = s.settle(ctx)
	}
	for _, step := range steps {
		if err == nil && hasHosts(step) && !step.noHosts {
			step.noHosts, err = s.inheritsNoHosts(ctx, step.Object, step.Hash)
		}
	}
	if err != nil {
		s.saving.Unlock()
		return nil, err
	}
	s.checkHosts(steps)
	return s.saving.Unlock, nil
}

// checkDomain returns an error if a script declares the station's own host name.
func (s *Sites) checkDomain(p *Script, names []string) error {
	if !slices.Contains(names, s.domain) {
		return nil
	}
	return p.program.HostError("`object.host` lists %s, which is the station's own host name; use another name for the site", s.domain)
}

// ErrHostTaken is wrapped by the error for a script that declares another object's host name.
var ErrHostTaken = errors.New("the host name is taken")

func (s *Script) nameTaken(name string, other id.Object) error {
	e := *errs.From(s.program.HostError(
		"`object.host` lists %s, which already belongs to the object %s; remove the name from one of the scripts", name, other))
	e.Err = ErrHostTaken
	return &e
}

// checkHosts sets an error on each step whose script declares a host name that would belong to another object after the plan.
func (s *Sites) checkHosts(steps []*Step) {
	changing := map[id.Object]bool{}
	for _, step := range steps {
		changing[step.Object] = step.Action != Keep && (step.Err == nil || !step.outside)
	}
	owners := map[string]id.Object{}
	for _, step := range steps {
		if step.Action == Keep || step.Err != nil || step.noHosts {
			continue
		}
		step.Err = s.checkDomain(step.program, step.hosts)
		for _, name := range step.hosts {
			owner := owners[name]
			if present := s.find(name); owner == "" && !changing[present] {
				owner = present
			}
			if owner != "" && owner != step.Object {
				step.Err = step.program.nameTaken(name, owner)
			}
			owners[name] = step.Object
		}
	}
	// A script in the set whose host names were withheld gets a version that serves them, provided that they are all unclaimed.
	claimed := func(name string) bool {
		present := s.find(name)
		return owners[name] != "" || present != "" && !changing[present]
	}
	for _, step := range steps {
		if !step.noHosts || !step.listed || slices.ContainsFunc(step.hosts, claimed) {
			continue
		}
		step.noHosts = false
		if step.Action == Keep {
			step.Action, step.Version = Update, step.Before+1
		}
		for _, name := range step.hosts {
			owners[name] = step.Object
		}
	}
}
