// Package dataedit implements an operator's changes to an object's state and files. Each change is one
// transaction (kernel.Update) that also writes an entry to the object's log.
package dataedit

import (
	"context"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Editor changes an object's data. Its methods return any error from kernel.Update, or errs.Precondition if a change's
// preconditions do not hold. After errs.Unknown, the change may or may not have been stored.
type Editor struct {
	Kernel *kernel.Dispatcher
}

// SetState sets a key. The value must be canonical JSON, as returned by luahost.StateValue.
func (e Editor) SetState(ctx context.Context, s model.StateChange) error {
	return e.Kernel.Update(ctx, s.Object, s.RequestID, func(_ context.Context, tx kernel.Tx) error {
		if err := checkKey(tx, s); err != nil {
			return err
		}
		if err := tx.Set(s.Key, s.Value); err != nil {
			return err
		}
		return tx.Audit("state set", map[string]any{"key": s.Key, "size": len(s.Value)})
	})
}

// DeleteState deletes a key. It returns errs.NotFound if the key does not exist.
func (e Editor) DeleteState(ctx context.Context, s model.StateChange) error {
	return e.Kernel.Update(ctx, s.Object, s.RequestID, func(_ context.Context, tx kernel.Tx) error {
		if _, exists := tx.Get(s.Key); !exists {
			return errs.New(errs.NotFound, "no_such_key", "The object's state has no key %q.", s.Key)
		}
		if err := checkKey(tx, s); err != nil {
			return err
		}
		if err := tx.Delete(s.Key); err != nil {
			return err
		}
		return tx.Audit("state deleted", map[string]any{"key": s.Key})
	})
}

// checkKey checks a change's preconditions against the key's current value.
func checkKey(tx kernel.Tx, s model.StateChange) error {
	value, exists := tx.Get(s.Key)
	if exists && s.IfAbsent {
		return errs.New(errs.Precondition, "", "The key %q already exists.", s.Key)
	}
	if s.IfMatch == "" {
		return nil
	}
	return checkMatch("key", s.Key, s.IfMatch, storage.Hash(value), exists)
}

// checkMatch checks an If-Match condition against the hash of a key or file. An empty condition always holds.
func checkMatch(kind, name, ifMatch, hash string, exists bool) error {
	switch {
	case ifMatch == "", exists && (ifMatch == model.Any || ifMatch == hash):
		return nil
	case !exists:
		return errs.New(errs.Precondition, "", "There is no %s %q.", kind, name)
	}
	return errs.New(errs.Precondition, "",
		"The %s %q has changed since you read it. Reload it and try again.", kind, name)
}
