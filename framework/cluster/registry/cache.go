package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// readCache reads the cache that an earlier process wrote. A missing file is not an error.
func readCache(file string) (n cluster.Delta, err error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return n, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &n)
	}
	if err != nil {
		return n, fmt.Errorf("cannot read the registry cache; delete the file if at least one peer is running: %s: %w", file, err)
	}
	return n, nil
}

// persistLoop writes the cache after changes, and once more when ctx is done. It retries a failed write. Health has no
// check for that, because a station with an outdated cache catches up from the leader.
func (r *Registry) persistLoop(ctx context.Context) {
	for failing := false; ; {
		r.mu.RLock()
		revision, newer := r.revision, r.newer
		r.mu.RUnlock()
		err := r.write(revision)
		if err != nil && !failing {
			r.log.Error("cannot write the registry cache; without it this station needs a leader to find its peers",
				"file", r.file, "error", err)
		}
		failing = err != nil
		if ctx.Err() != nil {
			return
		}
		if failing {
			timeutil.Sleep(ctx, persistInterval)
			continue
		}
		select {
		case <-newer:
			select {
			case <-time.After(persistInterval):
			case <-ctx.Done():
			}
		case <-ctx.Done():
		}
	}
}

// PersistHome returns once the object's home is recorded in the cache file. Call PersistHome before storing the object. Otherwise,
// after a crash, the station would not know the object's home and would run the object itself.
func (r *Registry) PersistHome(object id.Object) error {
	r.mu.RLock()
	revision := r.items[homeKey+string(object)].Revision
	r.mu.RUnlock()
	return r.write(revision)
}

// write writes the cache, unless the file already contains the given revision.
func (r *Registry) write(revision uint64) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	if r.written >= revision || r.file == "" {
		return nil
	}
	n := r.Snapshot()
	err := writeFile(r.file, n)
	if err == nil {
		r.written = n.Revision
	}
	return err
}

func writeFile(file string, n cluster.Delta) error {
	b, err := json.Marshal(n)
	if err != nil {
		return err
	}
	return folder.ReplaceFile(file, b)
}

// Snapshot returns the contents of the cache, without source texts.
func (r *Registry) Snapshot() cluster.Delta {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return cluster.Delta{Revision: r.revision, Items: maps.Clone(r.items)}
}

// WriteCache writes the initial cache of a station that has just joined. now is a member's Snapshot, and before is a Snapshot of the
// registry that this station followed before joining. The revisions and stations in before are dropped, but the objects in before
// are kept until the new registry overrides them.
func WriteCache(file string, now, before cluster.Delta) error {
	n := cluster.Delta{Revision: now.Revision, Items: make(map[string]cluster.Item, len(now.Items))}
	for key, item := range before.Items {
		if kind, _, _ := strings.Cut(key, "/"); slices.Contains([]string{homeKey, sourceKey}, kind+"/") {
			n.Items[key] = cluster.Item{Value: item.Value}
		}
	}
	maps.Copy(n.Items, now.Items)
	return writeFile(file, n)
}

// ExtractMissing returns the objects whose source is present in before, an earlier Snapshot from this station, but missing from now.
// It deletes those sources from before, so that the station restores them from its storage; see Registry.Adopt.
func ExtractMissing(before, now cluster.Delta) (objects []id.Object) {
	for key, item := range before.Items {
		object, is := strings.CutPrefix(key, sourceKey)
		if !is {
			continue
		}
		var old, head Source
		_, known := now.Items[key]
		if json.Unmarshal(item.Value, &old) != nil || known && json.Unmarshal(now.Items[key].Value, &head) != nil || old.Deleted {
			continue // Open logs unreadable items
		}
		if known && (head.Deleted || head.Version.Number > old.Version.Number || head.Version.Hash == old.Version.Hash) {
			continue
		}
		delete(before.Items, key)
		objects = append(objects, id.Object(object))
	}
	slices.Sort(objects)
	return objects
}
