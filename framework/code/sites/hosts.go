package sites

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Hosts maps host names to objects. A script's host names are known only after the script has loaded. Each script that might
// declare host names is therefore resolved once, when it is put into service, and lookups wait until that is done. A script that
// does not load keeps the names in its record.
type Hosts struct {
	// RetryDelay is the pause before a script that could not be loaded is tried again. It must not change once Run is called.
	RetryDelay time.Duration
	// Moving is set while a release is applied, when a name may briefly have two objects.
	Moving atomic.Bool

	access  *Access
	store   model.VersionLister
	records Records
	log     *slog.Logger
	domain  string // the station's own host name

	mu          sync.RWMutex
	names       map[string][]id.Object // objects that declare each name; visitors reach the first
	all         map[id.Object]*site    // objects in service that might have host names
	unresolved  map[id.Object]bool     // objects in the all map that are not resolved yet
	allResolved chan struct{}          // closed when unresolved becomes empty; nil if nothing is unresolved
	wake        chan struct{}          // wakes Run when unresolved grows
	changed     chan struct{}          // wakes Record
	known       atomic.Bool            // the scripts found at startup are resolved, so the oldest owner of each name is known
}

type site struct {
	script Script    // the script in service
	names  []string  // host names of the last script that was resolved
	loaded bool      // names comes from loading the script in service
	born   time.Time // time of the object's first version; the same on all stations of a cluster
}

// NewHosts returns an empty Hosts. domain is the station's own host name, which no object serves.
func NewHosts(access *Access, store model.VersionLister, records Records, domain string) *Hosts {
	return &Hosts{
		RetryDelay: 10 * time.Second,
		access:     access,
		store:      store,
		records:    records,
		log:        access.Log,
		domain:     domain,
		names:      map[string][]id.Object{},
		all:        map[id.Object]*site{},
		unresolved: map[id.Object]bool{},
		wake:       make(chan struct{}, 1),
		changed:    make(chan struct{}, 1),
	}
}

// resolveWait is how long a lookup waits for scripts to be resolved.
const resolveWait = 5 * time.Second

// Site returns the object that serves a host name or IP address, or an empty ID if there is none. name must be
// lowercase and have no port. Site returns errs.Unavailable if scripts are still loading.
func (h *Hosts) Site(ctx context.Context, name string) (id.Object, error) {
	if object := h.match(name); h.known.Load() && h.isResolved(object.Script()) {
		return object, nil
	}
	if err := h.AwaitResolved(ctx); err != nil {
		return "", err
	}
	h.known.Store(true)
	return h.match(name), nil
}

// match is like Owner, but a name that only a wildcard covers results in an instance, which need not exist.
func (h *Hosts) match(name string) id.Object {
	label, parent, _ := strings.Cut(name, ".")
	if label == "*" {
		return ""
	}
	if object := h.Owner(name); object != "" {
		return object
	}
	object, _ := id.ParseObject(instance.Prefix(h.Owner("*."+parent)) + label) // empty without a wildcard, or for an invalid label
	return object
}

// CheckTenant returns errs.Conflict if a tenant's name under one of the wildcards is the host name of the station or of an ordinary object.
func (h *Hosts) CheckTenant(ctx context.Context, tenant id.Object, wildcards []string) error {
	for _, wildcard := range wildcards {
		name := tenant.Name() + strings.TrimPrefix(wildcard, "*")
		owner, err := h.Site(ctx, name)
		if err != nil {
			return err
		}
		if name == h.domain || owner != "" && !owner.IsInstance() {
			return errs.New(errs.Conflict, "object_exists",
				"%q cannot be created, because %s is in use. Choose another name.", tenant, name)
		}
	}
	return nil
}

// HostNames returns the host names and IP addresses of all sites, in sorted order. It returns errs.Unavailable if scripts are
// still loading.
func (h *Hosts) HostNames(ctx context.Context) ([]string, error) {
	if err := h.AwaitResolved(ctx); err != nil {
		return nil, err
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	return slices.Sorted(maps.Keys(h.names)), nil
}

// NamesOf returns the host names that a script serves, in the script's order. It fails like Site.
func (h *Hosts) NamesOf(ctx context.Context, script id.Object) (names []string, err error) {
	if h.MayHaveHosts(script) && !h.isResolved(script) {
		if err := h.AwaitResolved(ctx); err != nil {
			return nil, err
		}
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.served(script), nil
}

// served returns the host names at which visitors reach a script. The caller holds h.mu.
func (h *Hosts) served(script id.Object) []string {
	one := h.all[script]
	if one == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(one.names), func(name string) bool { return h.names[name][0] != script })
}

// isResolved reports whether an object's host names are known, in which case a lookup need not wait for other scripts.
func (h *Hosts) isResolved(object id.Object) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.all[object] != nil && !h.unresolved[object]
}

// Owner returns the object that has declared exactly this name, or an empty ID. It does not wait for scripts to load.
func (h *Hosts) Owner(name string) id.Object {
	name = strings.TrimSuffix(name, ".")
	if strings.Contains(name, ":") { // an IPv6 address has many spellings
		if a, err := netip.ParseAddr(name); err == nil {
			name = a.Unmap().String()
		}
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	if have := h.names[name]; len(have) > 0 {
		return have[0]
	}
	return ""
}

// AwaitResolved waits until all scripts in service are resolved. It returns errs.Unavailable on timeout.
func (h *Hosts) AwaitResolved(ctx context.Context) error {
	h.mu.RLock()
	allResolved := h.allResolved
	h.mu.RUnlock()
	if allResolved == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, resolveWait)
	defer cancel()
	select {
	case <-allResolved:
		return nil
	case <-ctx.Done():
		return &errs.Error{
			Kind:       errs.Unavailable,
			RetryAfter: time.Second,
			Message:    "The station is still loading scripts, and one of them may serve this host name. Try again.",
		}
	}
}

// Put queues an object's new script for Run. The object keeps its current host names until the script is resolved.
func (h *Hosts) Put(object id.Object, script Script) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.all[object] == nil {
		h.all[object] = &site{}
	}
	h.all[object].script, h.all[object].loaded = script, false
	h.unresolved[object] = true
	if h.allResolved == nil {
		h.allResolved = make(chan struct{})
	}
	timeutil.Wake(h.wake)
}

// Drop releases the host names of an object that has left service, or whose script declares none.
func (h *Hosts) Drop(object id.Object) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.all[object] != nil {
		h.setHostNames(object, nil)
		delete(h.all, object)
		h.markResolved(object)
	}
	timeutil.Wake(h.changed)
}

// markResolved marks an object as resolved, so that lookups stop waiting for it. The caller holds h.mu.
func (h *Hosts) markResolved(object id.Object) {
	delete(h.unresolved, object)
	if len(h.unresolved) == 0 && h.allResolved != nil {
		close(h.allResolved)
		h.allResolved = nil
	}
}

// Run resolves the host names of scripts as they are put into service, until ctx is done.
func (h *Hosts) Run(ctx context.Context) {
	late := map[id.Object]Script{} // scripts that could not be resolved
	var retry <-chan time.Time
	for {
		if len(late) > 0 && retry == nil {
			retry = time.After(h.RetryDelay)
		}
		some := map[id.Object]Script{}
		select {
		case <-ctx.Done():
			return
		case <-retry:
			some, late, retry = late, some, nil
		case <-h.wake:
			some = h.pending()
		}
		h.resolveAll(ctx, some, late)
	}
}

// resolvers is the number of scripts that are resolved concurrently.
const resolvers = 32

// resolveAll resolves scripts, and adds those that must be retried to late.
func (h *Hosts) resolveAll(ctx context.Context, scripts, late map[id.Object]Script) {
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(resolvers)
	for object, script := range scripts {
		group.Go(func() error {
			if ctx.Err() == nil && !h.resolveSite(ctx, object, script) {
				mu.Lock()
				defer mu.Unlock()
				late[object] = script
			}
			return nil
		})
	}
	_ = group.Wait() // the functions do not fail
}

// pending returns the scripts that are not resolved yet.
func (h *Hosts) pending() map[id.Object]Script {
	h.mu.RLock()
	defer h.mu.RUnlock()
	all := map[id.Object]Script{}
	for object := range h.unresolved {
		all[object] = h.all[object].script
	}
	return all
}

// ResolvePending resolves the pending scripts before Run is called, and leaves the failures to it.
func (h *Hosts) ResolvePending(ctx context.Context) {
	for object, script := range h.pending() {
		if live, err := h.access.Find(object); err == nil && !h.resolveSite(ctx, object, script) {
			h.Put(object, live.Script)
		}
	}
}

// resolveSite assigns an object the host names that its script declares, or else those in its record. It returns false if resolution must
// be retried, which includes a script that does not load, because another station may change its record.
func (h *Hosts) resolveSite(ctx context.Context, object id.Object, script Script) bool {
	names, born, loaded, err := h.namesOf(ctx, object, script)
	if !loaded {
		names = h.recorded(object) // born is zero: the object served these names, so no other object may take them
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	one := h.all[object]
	if one == nil || one.script != script || ctx.Err() != nil { // superseded, or shutting down
		return true
	}
	if err != nil && h.unresolved[object] {
		h.log.Warn("cannot load an object's script to read its host names; retrying", "object", object, "error", err)
	}
	h.markResolved(object)
	if err != nil && len(one.names) > 0 {
		return false
	}
	if loaded && slices.Contains(names, h.domain) { // the script is older than the setting, or comes from another station
		h.log.Error("an object declares the station's own host name in object.host; the object is not served under that name",
			"host", h.domain, "object", object, "what_to_do", "remove the name from the script, or change the domain setting")
	}
	one.born, one.loaded = born, loaded
	h.setHostNames(object, slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == h.domain }))
	if loaded {
		timeutil.Wake(h.changed)
	}
	return loaded
}

// namesOf returns the host names that an object serves with the given script, and the creation time of the object's first version. An
// object that was imported without its host names (Version.NoHosts) serves none until the script's text changes or a deployment finds the
// names unclaimed. loaded is false if the script does not load, or if there is an error, which may be temporary.
func (h *Hosts) namesOf(ctx context.Context, object id.Object, script Script) (names []string, born time.Time, loaded bool, err error) {
	d, err := h.access.Declared(ctx, script)
	switch {
	case err != nil:
		return nil, born, false, err
	case d.Late:
		return nil, born, false, d.Err
	case len(d.Hosts) == 0:
		return nil, born, d.Err == nil, nil
	}
	newest, hidden := true, false
	err = model.EachVersion(ctx, h.store, object, func(v *storage.Version) bool {
		hidden = hidden || newest && v.NoHosts
		born, newest = v.Time, false
		return false
	})
	if hidden {
		return nil, born, err == nil, err
	}
	return d.Hosts, born, err == nil, err
}

// MayHaveHosts reports whether an object is in service with a script that might declare host names.
func (h *Hosts) MayHaveHosts(object id.Object) bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.all[object] != nil
}

// setHostNames replaces the host names of an object. If several objects declare a name, visitors reach the oldest object. The
// caller holds h.mu.
func (h *Hosts) setHostNames(object id.Object, names []string) {
	one := h.all[object]
	had := one.names
	one.names = names
	for _, name := range names {
		if slices.Contains(had, name) {
			continue
		}
		have := append([]id.Object{object}, h.names[name]...)
		slices.SortFunc(have, func(a, b id.Object) int { return cmp.Or(h.all[a].born.Compare(h.all[b].born), cmp.Compare(a, b)) })
		h.names[name] = have
		if len(have) > 1 && !h.Moving.Load() {
			h.log.Error("several objects declare the same name in object.host; visitors reach the oldest one",
				"host", name, "found", have[0], "not_found", have[1:],
				"what_to_do", "remove the name from the other scripts")
		}
	}
	for _, name := range had {
		if slices.Contains(names, name) {
			continue
		}
		h.names[name] = slices.DeleteFunc(h.names[name], func(other id.Object) bool { return other == object })
		if len(h.names[name]) == 0 {
			delete(h.names, name)
		}
	}
}
