// Package registry has what the stations of a cluster agree on: which stations there are, which
// of them runs each object, and the newest source of each object. It keeps that on a
// cluster.Store, and knows neither the network nor storage.
//
// Begin with Registry. The rules for sources are in sources.go.
package registry

import (
	"context"
	"encoding/json"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// The kinds of keys. An object or station follows.
const (
	stationKey = "station/" // Station
	homeKey    = "home/"    // lineage.Ownership
	sourceKey  = "source/"  // Source
	removedKey = "removed/" // the station that had this public key, in hexadecimal, and may not come back
	tokenKey   = "token"    // with which stations join
	formatKey  = "format"   // a number, see Registry.Format
	epochsKey  = "epochs"   // the generation of the cluster in which the store was restored last, see restore.go
)

// Station is a station of the cluster.
type Station struct {
	ID      id.Station `json:"id"`
	VoterID string     `json:"seat"`              // as whom it votes, see cluster.Open.ID
	Key     []byte     `json:"key"`               // its public key, ed25519
	Address string     `json:"address"`           // HOST:PORT, looked up at each connection
	Drained bool       `json:"drained,omitempty"` // it gives its objects to others, and gets none
	Format  int        `json:"format,omitempty"`  // the highest one that it knows, see Registry.Format
}

// Registry is this station's cache of the registry, with methods to change the registry. It is safe for concurrent use. Reads are
// local and work without a leader.
type Registry struct {
	store   cluster.Store
	station id.Station
	log     *slog.Logger
	file    string                // of the cache
	active  func(id.Station) bool // whether a station may get new objects

	generation uint64        // of the cluster
	restored   chan struct{} // closed once the store has everything in the cache; see restore.go
	version    func(ctx context.Context, object id.Object, number uint64) (storage.Version, error)

	writing sync.Mutex // held while the cache is written
	written uint64     // the revision that it has

	mu         sync.RWMutex
	revision   uint64
	newer      chan struct{}           // closed at the next change
	items      map[string]cluster.Item // all that there is, but for the texts of sources
	stations   map[id.Station]Station
	token      string
	format     int
	ownerships map[id.Object]lineage.Ownership // without a home for an object that was deleted
	moved      map[id.Object]bool              // not yet returned by OwnershipChanges
	wakeMoved  chan struct{}                   // holds one while moved is not empty
	sources    map[id.Object]Source            // without texts
	fresh      map[id.Object]Source            // with texts, that nobody has taken; see Changed
	wake       chan struct{}                   // holds one while fresh is not empty
}

// Options say with what a Registry works. All but the last two are required.
type Options struct {
	Store   cluster.Store
	Station id.Station // this one
	File    string     // where the cache is stored
	Log     *slog.Logger
	Active  func(id.Station) bool // reports whether a station answers

	// Generation is that of the cluster. A later one than the first begins with a recovery, after which Version gives
	// the texts that this station has stored. Its errors: errs.NotFound.
	Generation uint64
	Version    func(ctx context.Context, object id.Object, number uint64) (storage.Version, error)
}

// Open reads the cache, so that the station knows its peers without contacting them. Run brings it up to date.
func Open(o Options) (*Registry, error) {
	r := &Registry{
		store: o.Store, station: o.Station, log: o.Log, file: o.File, active: o.Active, newer: make(chan struct{}), items: map[string]cluster.Item{},
		stations: map[id.Station]Station{}, sources: map[id.Object]Source{}, fresh: map[id.Object]Source{}, wake: make(chan struct{}, 1),
		ownerships: map[id.Object]lineage.Ownership{}, moved: map[id.Object]bool{}, wakeMoved: make(chan struct{}, 1),
		generation: o.Generation, restored: make(chan struct{}), version: o.Version,
	}
	n, err := readCache(o.File)
	if err != nil {
		return nil, err
	}
	r.apply(n)
	clear(r.fresh) // cached sources are already stored, or will arrive again with their text
	clear(r.moved)
	if r.generation <= 1 || restoredIn(r.items) >= r.generation {
		close(r.restored)
	}
	return r, nil
}

// persistInterval is how long changes accumulate before the cache is written. Changes lost in a crash are delivered again; see
// PersistHome for the exception.
const persistInterval = time.Second

// Run follows the store until ctx ends. It first reads the whole store, because the cache has no source texts.
func (r *Registry) Run(ctx context.Context) {
	written := make(chan struct{})
	go func() {
		defer close(written)
		r.persistLoop(ctx)
	}()
	defer func() { <-written }()
	r.restore(ctx)
	for after := uint64(0); ctx.Err() == nil; {
		n, err := r.store.Watch(ctx, after)
		if err != nil { // the plugin is down and is being started again
			sleep(ctx, 100*time.Millisecond)
			continue
		}
		r.apply(n)
		after = n.Revision
	}
}

// apply takes over what is newer than what is known.
func (r *Registry) apply(n cluster.News) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.merge(n)
}

// merge is apply for a caller that holds r.mu.
func (r *Registry) merge(n cluster.News) {
	for key, item := range n.Items {
		if known, has := r.items[key]; has && item.Revision <= known.Revision && !r.lacksText(key, item) {
			continue
		}
		r.items[key] = item
		if err := r.put(key, item.Value); err != nil {
			r.log.Error("an item of the registry cannot be read; is another station newer than this one?", "key", key, "error", err)
		}
	}
	if n.Revision > r.revision {
		r.revision = n.Revision
	}
	close(r.newer)
	r.newer = make(chan struct{})
	if len(r.fresh) > 0 {
		wake(r.wake)
	}
	if len(r.moved) > 0 {
		wake(r.wakeMoved)
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// lacksText reports whether item supplies the text of a source that was loaded from the cache.
func (r *Registry) lacksText(key string, item cluster.Item) bool {
	object, is := strings.CutPrefix(key, sourceKey)
	return is && item.Revision == r.items[key].Revision && r.sources[id.Object(object)].cached
}

func (r *Registry) put(key string, value json.RawMessage) error {
	kind, name, _ := strings.Cut(key, "/")
	gone := len(value) == 0 || string(value) == "null"
	object := id.Object(name)
	switch kind + "/" {
	case stationKey:
		var s Station
		if gone {
			delete(r.stations, id.Station(name))
			return nil
		}
		err := json.Unmarshal(value, &s)
		r.stations[id.Station(name)] = s
		return err
	case tokenKey + "/":
		return json.Unmarshal(value, &r.token)
	case formatKey + "/":
		return json.Unmarshal(value, &r.format)
	case homeKey:
		var l lineage.Ownership
		err := json.Unmarshal(value, &l)
		r.ownerships[object] = l
		r.moved[object] = true
		return err
	case sourceKey:
		var s Source
		if err := json.Unmarshal(value, &s); err != nil {
			return err
		}
		s.Object = object
		r.fresh[object] = s
		s.cached = s.Version.Hash != "" && s.Version.Text == nil
		s.Version.Text = nil
		r.sources[object] = s
		r.items[key] = cluster.Item{Revision: r.items[key].Revision, Value: mustMarshal(s)}
	}
	return nil
}

// change submits a change to the store, and waits until the cache has either the change or the one that conflicted with it.
func (r *Registry) change(ctx context.Context, c cluster.Change) (applied bool, err error) {
	c.ID = uuid.NewString()
	done, err := r.store.Change(ctx, c)
	if err != nil {
		return false, err
	}
	return done.Applied, r.awaitRevision(ctx, done.Revision)
}

// propose retries a change until it is applied. next builds the change from the cache, with r.mu held for reading, and is called
// again after a concurrent update. A change without a Put ends the loop.
func (r *Registry) propose(ctx context.Context, next func(cluster.Change) error) error {
	if err := r.awaitRestored(ctx); err != nil {
		return err
	}
	return retry(ctx, func() (done bool, err error) {
		c := cluster.Change{If: map[string]uint64{}, Put: map[string]json.RawMessage{}}
		r.mu.RLock()
		err = next(c)
		r.mu.RUnlock()
		if err != nil || len(c.Put) == 0 {
			return true, err
		}
		return r.change(ctx, c)
	})
}

// maxAttempts is how often a change is tried. Others are rarely faster twice in a row.
const maxAttempts = 100

// retry calls try until it is done or fails, with pauses that grow, so that stations which change the same do not
// hold up each other. Errors: errs.Unavailable if it is not done in the end.
func retry(ctx context.Context, try func() (done bool, err error)) error {
	for n := range maxAttempts {
		if done, err := try(); done || err != nil {
			return err
		}
		if !sleep(ctx, rand.N(time.Duration(n+1)*time.Millisecond)) {
			return context.Cause(ctx)
		}
	}
	return errs.New(errs.Unavailable, "registry_busy", "The registry of the cluster has not taken a change in %d attempts; nothing was changed. Try again.", maxAttempts)
}

// sleep waits, and reports false if ctx ends meanwhile.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// set adds a value to a change, which is not made if somebody else changes it first. nil ends it.
func (r *Registry) set(c cluster.Change, key string, value any) {
	c.If[key], c.Put[key] = r.items[key].Revision, mustMarshal(value)
}

// Sync waits until the cache has every change committed so far. Errors: errs.Unavailable without a leader.
func (r *Registry) Sync(ctx context.Context) error {
	if err := r.awaitRestored(ctx); err != nil {
		return err
	}
	_, err := r.change(ctx, cluster.Change{})
	return err
}

// awaitRevision waits until the cache has reached a revision.
func (r *Registry) awaitRevision(ctx context.Context, revision uint64) error {
	for {
		r.mu.RLock()
		now, newer := r.revision, r.newer
		r.mu.RUnlock()
		if now >= revision {
			return nil
		}
		select {
		case <-newer:
		case <-ctx.Done():
			return errs.Wrap(errs.Unknown, "registry", context.Cause(ctx), "The change was made, but this station has not heard of it yet.")
		}
	}
}

// Revision returns the revision of the cache.
func (r *Registry) Revision() uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.revision
}

func mustMarshal(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // all types here have a text
	}
	return b
}
