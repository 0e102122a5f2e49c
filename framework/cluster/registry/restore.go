package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// After "station cluster recover", one station's store becomes the store for the whole cluster. That store may lack changes that
// are in the station's cache, because the cache is also updated from peers. These changes are written back to the store before any
// other change is made. From then on, the store is authoritative.

const (
	// lostEpochs is an upper bound on the number of epochs per object that a store might have lost.
	lostEpochs = 1 << 10
	// restoreBatchBytes is the approximate size limit for the source texts in one change.
	restoreBatchBytes = 1 << 20
	// restoreTimeout is how long a change waits for the store to be restored.
	restoreTimeout = 5 * time.Second
)

func (r *Registry) isRestored() bool {
	select {
	case <-r.restored:
		return true
	default:
		return false
	}
}

// awaitRestored waits until the store contains everything in the cache. Errors: errs.Unavailable.
func (r *Registry) awaitRestored(ctx context.Context) error {
	if r.isRestored() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	select {
	case <-r.restored:
		return nil
	case <-ctx.Done():
		return errs.New(errs.Unavailable, "recovering", "The cluster is being recovered, so nothing was changed. Try again.")
	}
}

// restore writes the cached changes back to the store, retrying until it succeeds or ctx is done.
func (r *Registry) restore(ctx context.Context) {
	for logged := ""; !r.isRestored() && ctx.Err() == nil; timeutil.Sleep(ctx, time.Second) {
		err := r.tryToRestore(ctx)
		if err == nil {
			return
		}
		if now := err.Error(); now != logged && ctx.Err() == nil {
			logged = now
			// Meanwhile, every change fails in awaitRestored.
			r.log.Warn("cannot restore the registry of the recovered cluster yet; retrying", "error", err)
		}
	}
}

func (r *Registry) tryToRestore(ctx context.Context) error {
	return r.retry(ctx, func() (done bool, err error) {
		now, err := r.readStore(ctx)
		if err != nil {
			return false, err
		}
		if restoredIn(now.Items) >= r.generation {
			r.replace(now)
			return true, nil
		}
		c, err := r.missing(ctx, now.Items)
		if err == nil {
			_, err = r.store.Change(ctx, c)
		}
		return false, err // read the store again
	})
}

// restoredIn returns the generation in which a store was last restored.
func restoredIn(items map[string]cluster.Item) uint64 {
	generation, _ := valueOf[uint64](items[restoredKey])
	return generation
}

// readStore returns the entire contents of the store.
func (r *Registry) readStore(ctx context.Context) (cluster.Delta, error) {
	// The empty change is a barrier: it is ordered after every committed change.
	done, err := r.store.Change(ctx, cluster.Change{ID: uuid.NewString()})
	if err != nil || done.Revision == 0 {
		return cluster.Delta{}, err
	}
	return r.store.Watch(ctx, 0)
}

// replace makes the cache equal to the store.
func (r *Registry) replace(now cluster.Delta) {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	for object := range r.ownerships {
		r.moved[object] = true
	}
	clear(r.items)
	clear(r.stations)
	clear(r.ownerships)
	clear(r.sources)
	r.tokenChanges.Add(1)
	r.revision, r.written = 0, 0 // the store's revisions may be lower
	r.merge(now)
	close(r.restored)
}

// missing returns a change that adds the items that are in the cache but not in the store. The change also assigns every object an
// epoch later than any that a station could have seen, so that each home restarts from the most up-to-date replica.
func (r *Registry) missing(ctx context.Context, stored map[string]cluster.Item) (cluster.Change, error) {
	c := cluster.Change{ID: uuid.NewString(), If: map[string]uint64{}, Put: map[string]json.RawMessage{}}
	put := func(key string, value json.RawMessage) {
		c.If[key], c.Put[key] = stored[key].Revision, value
	}
	all := r.Snapshot().Items
	for key, item := range stored {
		if item.Revision > all[key].Revision {
			all[key] = item
		}
	}
	if many, err := r.missingSources(ctx, all, stored, put); many || err != nil {
		return c, err // the rest follows in the next change
	}
	for key, item := range all {
		if strings.HasPrefix(key, sourceKey) {
			continue
		}
		if l, ok := valueOf[lineage.Ownership](item); ok && strings.HasPrefix(key, homeKey) && l.Home != "" {
			l.Epoch += lostEpochs
			item.Value = mustMarshal(l)
		}
		if !bytes.Equal(item.Value, stored[key].Value) {
			put(key, item.Value)
		}
	}
	put(restoredKey, mustMarshal(r.generation))
	return c, nil
}

// missingSources extends the change with the sources that the store lacks, and reports whether there may be more. If this station
// does not have a source's text either, the store's entry is left unchanged.
func (r *Registry) missingSources(
	ctx context.Context, all, stored map[string]cluster.Item, put func(string, json.RawMessage),
) (more bool, err error) {
	size := 0
	for key, item := range all {
		name, is := strings.CutPrefix(key, sourceKey)
		s, ok := valueOf[Source](item)
		if old, _ := valueOf[Source](stored[key]); !is || !ok || sameSource(s, old) {
			continue
		}
		object := id.Object(name)
		if s.Version.Hash != "" {
			v, err := r.version(ctx, object, s.Version.Number)
			if err != nil && !errs.Is(err, errs.NotFound) {
				return false, err
			}
			if err != nil || v.Hash != s.Version.Hash {
				// A peer that still has the source restores it when it rejoins; see ExtractMissing.
				r.log.Error("an object's newest version is lost: the recovered station has the version's metadata, but not its source",
					"object", object, "version", s.Version.Number)
				if stored[key].Revision == 0 {
					delete(all, homeKey+name)
				}
				continue
			}
			s.Version.Text = v.Text
		}
		value := mustMarshal(s)
		put(key, value)
		size += len(value)
		if size > restoreBatchBytes {
			return true, nil
		}
	}
	return false, nil
}

// sameSource compares two sources, ignoring the source text, which is not cached.
func sameSource(a, b Source) bool {
	a.Version.Text, b.Version.Text = nil, nil
	return bytes.Equal(mustMarshal(a), mustMarshal(b))
}

// valueOf decodes an item. ok is false if the item does not exist, or was written by a newer build and cannot be
// decoded.
func valueOf[T any](item cluster.Item) (v T, ok bool) {
	ok = len(item.Value) > 0 && json.Unmarshal(item.Value, &v) == nil
	return v, ok
}
