package kernel

import (
	"context"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// SetState sets a key; the value is as luahost.StateValue gives it. Errors are those
// of kernel.Host's SetState.
func (d *Dispatcher) SetState(ctx context.Context, s model.StateChange) error {
	err := d.Update(ctx, s.Object, s.RequestID, func(_ context.Context, upd Tx) error {
		tx := upd.tx
		if err := tx.admitsKey(s); err != nil {
			return err
		}
		if err := tx.Set(s.Key, s.Value); err != nil {
			return err
		}
		return upd.Audit("state set", map[string]any{"key": s.Key, "size": len(s.Value)})
	})
	return err
}

// DeleteState ends a key. Errors are those of kernel.Host's DeleteState.
func (d *Dispatcher) DeleteState(ctx context.Context, s model.StateChange) error {
	err := d.Update(ctx, s.Object, s.RequestID, func(_ context.Context, upd Tx) error {
		tx := upd.tx
		if _, has := tx.Get(s.Key); !has {
			return noSuchKey(s.Key)
		}
		if err := tx.admitsKey(s); err != nil {
			return err
		}
		if err := tx.Delete(s.Key); err != nil {
			return err
		}
		return upd.Audit("state deleted", map[string]any{"key": s.Key})
	})
	return err
}

// admitsKey says whether the conditions of a change hold.
func (tx *transaction) admitsKey(s model.StateChange) error {
	value, has := tx.Get(s.Key)
	if has && s.IfAbsent {
		return errs.New(errs.Precondition, "", "There is a key %q already.", s.Key)
	}
	hash := ""
	if s.IfMatch != "" {
		hash = storage.Hash(value)
	}
	return matches("key", s.Key, s.IfMatch, hash, has)
}

func noSuchKey(key string) error {
	return errs.New(errs.NotFound, "no_such_key", "The object's state has no key %q.", key)
}

// TakesFile says why an object does not take a file, before there are its bytes, and
// gives the life of the object that does. Errors are those of kernel.Host's PutFile.
func (d *Dispatcher) TakesFile(ctx context.Context, f model.FileChange) (life uint64, err error) {
	return d.takes(ctx, f.Object, func(ctx context.Context, tx *transaction) error {
		_, err := tx.admits(ctx, f, 0)
		return err
	})
}

func (d *Dispatcher) takes(ctx context.Context, name id.Object, check func(context.Context, *transaction) error) (life uint64, err error) {
	_, err = d.between(ctx, name, false, func(ctx context.Context, o *object) (*pending, error) {
		life = o.life()
		return o.latest, ofRequest(check(ctx, &transaction{o: o}))
	})
	return life, err
}

// life is the number of the object's present life.
func (o *object) life() uint64 { return LifeOf(o.live.info.Incarnation) }

// admits gives the object's files if one of that many bytes may come to them: its
// conditions hold, and there is room.
func (tx *transaction) admits(ctx context.Context, f model.FileChange, size int64) (*table[file], error) {
	t, err := tx.o.fileTable(ctx)
	if err != nil {
		return nil, err
	}
	was, has := t.all.Get(f.Name)
	if has && f.IfAbsent {
		return nil, errs.New(errs.Precondition, "", "There is a file %q already.", f.Name)
	}
	if err := matches("file", f.Name, f.IfMatch, was.Hash, has); err != nil {
		return nil, err
	}
	return t, tx.roomFor(t, f.Name, f.Type, size)
}

// matches says whether a file or key is there and the one that is meant: hash is that of its content.
func matches(what, name, want, hash string, has bool) error {
	switch {
	case want == "" || has && (want == model.Any || want == hash):
		return nil
	case !has:
		return errs.New(errs.Precondition, "", "There is no %s %q.", what, name)
	}
	return errs.New(errs.Precondition, "", "The %s %q is not what the request asks for: somebody has changed it. Read it again.", what, name)
}

// PutFile makes an upload a file of the life that TakesFile gave, or drops it. Errors
// are those of kernel.Host's PutFile.
func (d *Dispatcher) PutFile(ctx context.Context, f model.FileChange, life uint64, u storage.Upload) (stored storage.File, isNew bool, err error) {
	wrote, err := d.update(ctx, f.Object, f.RequestID, func(ctx context.Context, upd Tx) error {
		tx := upd.tx
		if err := tx.lives(life); err != nil {
			return err
		}
		t, err := tx.admits(ctx, f, u.Size)
		if err != nil {
			return err
		}
		_, had := t.all.Get(f.Name)
		stored, isNew = tx.stage(t, f.Name, f.Type, u), !had
		return upd.Audit("file put", map[string]any{"name": f.Name, "type": f.Type, "size": u.Size, "hash": u.Hash})
	})
	if !wrote {
		d.drop(f.Object, []string{u.ID})
	}
	return stored, isNew, err
}

// lives says whether the object is in the life that TakesFile or TakesFolder gave.
func (tx *transaction) lives(life uint64) error {
	if tx.o.life() != life {
		return errs.New(errs.Conflict, "", "The object %q was deleted and made again while the file arrived; nothing was changed. Send it again.", tx.o.id)
	}
	return nil
}

// DeleteFile ends a file. Errors are those of kernel.Host's DeleteFile.
func (d *Dispatcher) DeleteFile(ctx context.Context, f model.FileChange) error {
	err := d.Update(ctx, f.Object, f.RequestID, func(ctx context.Context, upd Tx) error {
		tx := upd.tx
		t, err := tx.o.fileTable(ctx)
		if err != nil {
			return err
		}
		was, has := t.all.Get(f.Name)
		if !has {
			return noSuchFile(f.Name)
		}
		if err := matches("file", f.Name, f.IfMatch, was.Hash, has); err != nil {
			return err
		}
		if err := tx.DeleteFile(ctx, f.Name); err != nil {
			return err
		}
		return upd.Audit("file deleted", map[string]any{"name": f.Name, "size": was.Size, "hash": was.Hash})
	})
	return err
}

// Status says what an object does now, past its mailbox.
func (d *Dispatcher) Status(name id.Object) (model.Status, error) {
	o, err := d.inService(name)
	if err != nil {
		return model.Status{}, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	// Nobody works for an object that is not busy, so its state may be looked at.
	return model.Status{Running: o.busy || o.waiting+o.running > 0, Queued: len(o.queue), Warm: o.busy || o.live != nil, Twice: int(o.repeated.Load())}, nil
}
