package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/folder"
)

const lossesFile = "recovered-losses.json"

// Ledger adds the losses of the original station to those of a recovered one, whose storage is intact but lacks the same data. Its methods
// replace those of the store. It is safe for concurrent use.
type Ledger struct {
	store Store
	file  string

	mu   sync.Mutex
	list []inherited
}

type inherited struct {
	storage.Loss
	Incarnation uint64
}

// OpenLedger returns nil if a data folder has no such losses.
func OpenLedger(store Store, data string) (*Ledger, error) {
	l := &Ledger{store: store, file: filepath.Join(data, lossesFile)}
	text, err := os.ReadFile(l.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err := cmp.Or(err, json.Unmarshal(text, &l.list)); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w; repair the file, or delete it to accept the losses that it lists", l.file, err)
	}
	return l, nil
}

func (l *Ledger) save(list []inherited) error {
	if len(list) == 0 {
		return cmp.Or(os.RemoveAll(l.file), folder.Sync(filepath.Dir(l.file)))
	}
	text, err := json.MarshalIndent(list, "", "\t")
	if err != nil {
		return err
	}
	return folder.ReplaceFile(l.file, text)
}

// end deletes the selected losses, and returns their number. After an error, they are still reported.
func (l *Ledger) end(selects func(inherited) bool) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.ContainsFunc(l.list, selects) {
		return 0, nil
	}
	rest := slices.DeleteFunc(slices.Clone(l.list), selects)
	if err := l.save(rest); err != nil {
		return 0, errs.Wrap(errs.Unavailable, "recovery.Ledger", err, "Cannot write %s. Fix that, and accept the loss again.", l.file)
	}
	n := len(l.list) - len(rest)
	l.list = rest
	return n, nil
}

// Begin ends a loss with its incarnation.
func (l *Ledger) Begin(commits []storage.Commit, done func([]error)) {
	l.store.Begin(commits, func(results []error) {
		for i := range commits {
			if c := &commits[i]; results[i] == nil {
				_, _ = l.end(func(in inherited) bool {
					return in.Object == c.Object && (c.Remove || c.Incarnation > max(in.Incarnation, 1))
				})
			}
		}
		done(results)
	})
}

// Import ends the object's loss.
func (l *Ledger) Import(ctx context.Context, object id.Object, r io.Reader) (storage.ObjectInfo, error) {
	info, err := l.store.Import(ctx, object, r)
	if err == nil {
		_, _ = l.end(func(in inherited) bool { return in.Object == object })
	}
	return info, err
}

// Load sets Object.LostState.
func (l *Ledger) Load(ctx context.Context, object id.Object) (storage.Object, error) {
	o, err := l.store.Load(ctx, object)
	l.mu.Lock()
	defer l.mu.Unlock()
	o.LostState = o.LostState || slices.ContainsFunc(l.list, func(in inherited) bool { return in.Object == object && in.State })
	return o, err
}

// Losses returns the losses of both stations, one for each object.
func (l *Ledger) Losses(ctx context.Context) ([]storage.Loss, error) {
	all, err := l.store.Losses(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, in := range l.list {
		if i := slices.IndexFunc(all, func(own storage.Loss) bool { return own.Object == in.Object }); i >= 0 {
			all[i].What, all[i].State = all[i].What+"; "+in.What, all[i].State || in.State
		} else {
			all = append(all, in.Loss)
		}
	}
	return all, err
}

// AcceptLosses accepts the losses of both stations.
func (l *Ledger) AcceptLosses(ctx context.Context, object id.Object) (int, error) {
	own, err := l.store.AcceptLosses(ctx, object)
	if err != nil {
		return own, err
	}
	n, err := l.end(func(in inherited) bool { return object == "" || in.Object == object })
	return max(own, n), err
}
