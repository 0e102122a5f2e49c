package observe

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// This file reports how close objects are to their limits. The kernel knows the usage of every object that it has loaded since startup. For
// objects that have not been loaded, the views use fallback values, which were either saved before the last restart or read from storage by
// Usage.

const (
	// measureTime limits how long Usage spends reading from storage.
	measureTime = 5 * time.Second
	// fullestInMetrics is the maximum number of objects whose usage is included in the metrics.
	fullestInMetrics = 10

	// usageFile is the file in the data folder that holds the usage of the objects closest to their limits. An object is included only if
	// it has reached minSavedRatio of a limit.
	usageFile     = "usage"
	maxSaved      = 1000
	minSavedRatio = 0.01
	saveEvery     = time.Minute
)

// Store is the part of storage that the views read.
type Store interface {
	model.FileLister
	State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error)
}

// Usage returns how much of each limit an object uses. It neither waits for the object nor loads it. If storage fails or is too
// slow, Usage logs the error and omits the limits whose usage is unknown.
func (v *Views) Usage(ctx context.Context, object id.Object) []health.Usage {
	status, err := v.Kernel.Status(object)
	o := v.Monitor.object(object)
	if err != nil || o == nil { // the object is not in service
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, measureTime)
	defer cancel()
	u := o.withFallback(status.Usage)
	if !status.Usage.HasFiles { // saved values can be outdated after a crash, and the kernel might never load the files
		err = measureFiles(ctx, v.Store, object, &u)
	}
	if !u.HasState && err == nil {
		err = measureState(ctx, v.Store, object, &u)
	}
	if err != nil {
		v.Log.Warn("cannot measure an object's usage", "object", object, "error", err)
	}
	o.fallback.Store(&u)
	return v.againstLimits(u)
}

func measureFiles(ctx context.Context, store Store, object id.Object, u *model.Usage) error {
	files, err := model.AllFiles(ctx, store, object)
	if err != nil {
		return err
	}
	u.HasFiles, u.FileCount, u.FileBytes = true, 0, 0
	for i := range files {
		if !files[i].Deleted && !model.IsKept(files[i].Name) {
			u.FileCount++
			u.FileBytes += files[i].Size
		}
	}
	return nil
}

func measureState(ctx context.Context, store Store, object id.Object, u *model.Usage) error {
	size := 0
	for q := (storage.StateQuery{Object: object, Limit: storage.MaxPage}); ; {
		page, err := store.State(ctx, q)
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			if !keyspace.IsHistory(item.Key) && !keyspace.IsExempt(item.Key) {
				size += memtable.KeyBytes(len(item.Key), len(item.Value))
			}
		}
		if page.Next == "" {
			u.HasState, u.State = true, int64(size)
			return nil
		}
		q.After = page.Next
		for _, uncounted := range []string{keyspace.History, keyspace.Receipt, keyspace.Expiry + keyspace.Receipt} {
			if strings.HasPrefix(q.After, uncounted) { // skip the rest of the range
				q.After = uncounted + string(unicode.MaxRune)
			}
		}
	}
}

// withFallback returns u with any missing state or file usage filled in from the object's fallback values.
func (o *monitored) withFallback(u model.Usage) model.Usage {
	old := o.fallback.Load()
	if old == nil {
		return u
	}
	if !u.HasState {
		u.HasState, u.State, u.HistoryEvicted, u.HistoryLargest = old.HasState, old.State, old.HistoryEvicted, old.HistoryLargest
	}
	if !u.HasFiles {
		u.HasFiles, u.FileCount, u.FileBytes = old.HasFiles, old.FileCount, old.FileBytes
	}
	return u
}

// againstLimits returns one health.Usage for each measurement that u contains, pairing it with the corresponding limit.
func (v *Views) againstLimits(u model.Usage) (all []health.Usage) {
	limits := &v.Kernel.Limits
	if u.HasState {
		all = append(all, health.Usage{Setting: health.LimitState, Used: u.State, Limit: int64(limits.State)})
	}
	if u.HasFiles {
		all = append(all,
			health.Usage{Setting: health.LimitFileCount, Used: u.FileCount, Limit: int64(limits.FileCount)},
			health.Usage{Setting: health.LimitFileBytes, Used: u.FileBytes, Limit: limits.Files})
	}
	return all
}

// objectUsage is the known usage of one object.
type objectUsage struct {
	object id.Object
	usage  model.Usage
	ratio  float64 // the highest ratio of usage to limit
}

// fullest returns the objects that run on this station and are known to hold data, starting with the one closest to its limits. It does no
// I/O.
func (v *Views) fullest() (all []objectUsage) {
	v.Monitor.mu.RLock()
	objects := maps.Clone(v.Monitor.objects)
	v.Monitor.mu.RUnlock()
	for name, o := range objects {
		status, err := v.Kernel.Status(name)
		if err != nil { // the object has just been deleted
			continue
		}
		u := objectUsage{object: name, usage: o.withFallback(status.Usage)}
		for _, part := range v.againstLimits(u.usage) {
			u.ratio = max(u.ratio, part.Ratio())
		}
		if (u.ratio > 0 || !u.usage.HistoryEvicted.IsZero()) && v.Cluster.Elsewhere(name) == "" {
			all = append(all, u)
		}
	}
	slices.SortFunc(all, func(a, b objectUsage) int {
		return cmp.Or(cmp.Compare(b.ratio, a.ratio), cmp.Compare(a.object, b.object))
	})
	return all
}

// usageReasons reports the objects that are close to a limit or whose history size limit is too low.
func (v *Views) usageReasons() (all []health.Reason) {
	for _, o := range v.fullest() {
		if o.ratio >= health.AlmostFull {
			all = append(all, health.FullReason(o.object, v.againstLimits(o.usage)))
		}
		if limits := v.Kernel.Limits.History; time.Since(o.usage.HistoryEvicted) < min(health.MinHistory, limits.Keep) {
			all = append(all, health.ShortHistoryReason(o.object, int64(limits.Size), o.usage.HistoryLargest))
		}
	}
	return all
}

// addUsageMetrics adds the usage of the objects closest to their limits. Listing every object would create an unbounded number of series.
func (v *Views) addUsageMetrics(p *metrics.Page) {
	all, almostFull := v.fullest(), 0
	for i, o := range all {
		if o.ratio >= health.AlmostFull {
			almostFull++
		}
		if i >= fullestInMetrics {
			continue
		}
		for _, u := range v.againstLimits(o.usage) {
			p.Gauge("station_object_usage_ratio",
				"Fraction of a limit that an object uses. Reported only for the objects closest to their limits.", u.Ratio(),
				"object", string(o.object), "limit", u.Setting)
		}
	}
	p.Gauge("station_objects_almost_full", "Number of objects that use at least 80% of a limit.", float64(almostFull))
}

// restoreUsage loads the usage that was saved before the last restart. It returns the raw contents of usageFile.
func (v *Views) restoreUsage() []byte {
	var saved map[id.Object]*model.Usage
	text, err := os.ReadFile(filepath.Join(v.Data, usageFile))
	if errors.Is(err, fs.ErrNotExist) {
		return []byte("{}") // so that a station with little data never creates the file
	}
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil {
		v.Log.Warn("cannot read the saved usage statistics; objects near their limits will not be reported until they are loaded",
			"error", err)
	}
	for name, u := range saved {
		if o := v.Monitor.object(name); o != nil {
			o.fallback.Store(u)
		}
	}
	return text
}

// saveUsage saves the usage of the objects closest to their limits, periodically and once more when ctx is done. saved is the current
// contents of usageFile.
func (v *Views) saveUsage(ctx context.Context, saved []byte) {
	for ctx.Err() == nil {
		timeutil.Sleep(ctx, saveEvery)
		usage := map[id.Object]model.Usage{}
		for _, o := range v.fullest() {
			if len(usage) == maxSaved || o.ratio < minSavedRatio {
				break
			}
			usage[o.object] = o.usage
		}
		text, err := json.Marshal(usage)
		if err == nil && !bytes.Equal(text, saved) {
			err = folder.ReplaceFile(filepath.Join(v.Data, usageFile), text)
		}
		if err != nil {
			v.Log.Warn("cannot save the usage statistics; the reported values will be out of date after a restart", "error", err)
			continue
		}
		saved = text
	}
}
