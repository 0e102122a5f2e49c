package sources

import (
	"context"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// patience is how long the start waits for a storage that died meanwhile.
const patience = time.Minute

// startPatience is for how long the start tries objects again that storage fails for, while it answers
// for others. A variable, since tests have less.
var startPatience = 5 * time.Second

// Retry repeats f, which may be repeated, while storage is what keeps it from succeeding: the
// supervisor is starting another one.
func Retry(ctx context.Context, f func() error) error {
	return retryUntil(ctx, time.Now().Add(patience), f)
}

func retryUntil(ctx context.Context, until time.Time, f func() error) error {
	err := f()
	for ; transient(err) && time.Now().Before(until); err = f() {
		if !sleep(ctx, 100*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return err
}

func transient(err error) bool {
	switch errs.KindOf(err) {
	case errs.Unavailable, errs.Unknown, errs.OutOfSequence:
		return err != nil
	}
	return false
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Open brings scripts into service, and their files in line with the versions that are stored, as if all files had just
// changed. An object that is damaged, or of which storage takes no change, keeps no other from serving. An error means
// that the folder cannot be read, that storage does not list its objects, or that ctx ended.
func (o *Manager) Open(ctx context.Context) error {
	if err := Retry(ctx, func() (err error) { o.heads, err = o.listHeads(ctx); return err }); err != nil {
		return err
	}
	if r := o.Registry; r != nil && o.Founder && len(r.Sources()) == 0 { // the cluster gets what this station has
		o.Registry = nil
		defer func() { o.Registry = r }()
	}
	paths, err := o.Folder.All()
	if err != nil {
		return err
	}
	o.joined = o.Registry != nil && len(o.heads) == 0
	missing, err := o.missing(ctx, paths)
	if err != nil {
		return err
	}
	o.patient = time.Now().Add(startPatience)
	o.syncChanges(ctx, append(paths, missing...))
	o.heads, o.patient = nil, time.Time{}
	o.modules.changed, o.modules.edited = true, true // a station that was killed may not have given objects all modules
	if o.Registry != nil {
		o.relinkLater() // nothing waits for the registry while the station starts
	} else {
		o.relink(ctx)
	}
	return context.Cause(ctx)
}

// listHeads gives what storage knows of all objects.
func (o *Manager) listHeads(ctx context.Context) (map[id.Object]storage.ObjectInfo, error) {
	all := map[id.Object]storage.ObjectInfo{}
	for q := (storage.ObjectsQuery{Limit: storage.MaxPage}); ; {
		page, err := o.Store.Objects(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, info := range page {
			all[info.Object] = info
		}
		if len(page) < q.Limit {
			return all, nil
		}
		q.After = page[len(page)-1].Object
	}
}

// info gives what is stored of an object's source. While the station starts that is known of all objects.
func (o *Manager) info(ctx context.Context, object id.Object) (info storage.ObjectInfo, err error) {
	if o.heads != nil {
		info = o.heads[object]
	} else {
		info, err = o.Kernel.Info(ctx, object)
	}
	info.Object = object
	return info, err
}

// missing gives where the scripts of objects are to be written that have none. In a cluster these are all that it knows and
// that nobody has removed.
func (o *Manager) missing(ctx context.Context, paths []string) (missing []string, err error) {
	there := map[id.Object]bool{}
	for _, path := range paths {
		object, _, _ := scriptdir.Name(path)
		there[object] = true
	}
	for object, info := range o.heads {
		source, known := registry.Source{}, false
		if o.Registry != nil {
			source, known = o.Registry.Source(object)
		}
		if info.Hash == "" || there[object] || source.Removed || !known && (isModule(object) || info.Head == info.Working) {
			continue
		}
		if isModule(object) {
			missing = append(missing, source.Path)
			continue
		}
		path, err := o.oldPath(ctx, object)
		if err != nil {
			return nil, err
		}
		missing = append(missing, path)
	}
	return missing, nil
}

// readFrom is how the message of a version begins that was made of a script, before its path.
const readFrom = "Read from "

// oldPath is where the script of an object is written that has no file: in the folder in which it had
// one, here or on the station that it was exported from.
func (o *Manager) oldPath(ctx context.Context, object id.Object) (string, error) {
	list, err := o.Store.Versions(ctx, storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	for _, v := range list {
		path, ok := strings.CutPrefix(v.Message, readFrom)
		if path, _, _ = strings.Cut(path, " "); ok && scriptdir.IsPathOf(path, object) { // see changedTexts
			return path, nil
		}
	}
	return string(object) + ".lua", err
}
