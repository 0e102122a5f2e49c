// Package dataedit implements an operator's changes to an object's state and files. Each change is one
// transaction (kernel.Update) that also writes an entry to the object's log.
package dataedit

import (
	"context"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Editor changes an object's data. Its methods return any error from kernel.Update, or errs.Precondition if a change's
// preconditions do not hold. After errs.Unknown, the change may or may not have been stored.
type Editor struct {
	Kernel *kernel.Dispatcher
}

// SetState sets a key. The value must be canonical JSON, as returned by luahost.StateValue.
func (e Editor) SetState(ctx context.Context, s model.StateChange) error {
	return e.edit(ctx, s.Object, s.RequestID, nil, func(_ context.Context, tx kernel.Tx) error {
		if err := checkKey(tx, s); err != nil {
			return err
		}
		return set(tx, s, map[string]any{})
	})
}

// SetField is like SetState, but replaces only one field of an existing key's value. It returns the complete new value, which is stored
// only if validate accepts it. SetField returns errs.NotFound if the key does not exist.
func (e Editor) SetField(ctx context.Context, s model.StateChange, field string, validate func(value []byte) error) ([]byte, error) {
	err := e.edit(ctx, s.Object, s.RequestID, nil, func(_ context.Context, tx kernel.Tx) (err error) {
		old, exists := tx.Get(s.Key)
		if !exists {
			return noSuchKey(s.Key)
		}
		if err := checkKey(tx, s); err != nil {
			return err
		}
		s.Value, err = query.SetField(old, field, s.Value)
		if err != nil {
			return errs.New(errs.Invalid, "bad_parameter", "Cannot set the field in the key %q: %s.", s.Key, err)
		}
		if err := validate(s.Value); err != nil {
			return err
		}
		return set(tx, s, map[string]any{"field": field})
	})
	if err != nil {
		return nil, err
	}
	return s.Value, nil
}

// set stores a value and logs the change with the given additional fields.
func set(tx kernel.Tx, s model.StateChange, fields map[string]any) (err error) {
	tx.SetOperator(s.Operator)
	fields["key"], fields["size"] = s.Key, len(s.Value)
	if s.TTL == nil {
		err = tx.Set(s.Key, s.Value)
	} else {
		fields["ttl"] = s.TTL.Seconds()
		err = tx.SetWithTTL(s.Key, s.Value, *s.TTL)
	}
	if err != nil {
		return err
	}
	return tx.AnnounceEdit("state set", fields)
}

func noSuchKey(key string) error {
	return errs.New(errs.NotFound, "no_such_key", "The object's state has no key %q.", key)
}

// DeleteState deletes a key. It returns errs.NotFound if the key does not exist.
func (e Editor) DeleteState(ctx context.Context, s model.StateChange) error {
	return e.edit(ctx, s.Object, s.RequestID, nil, func(_ context.Context, tx kernel.Tx) error {
		if _, exists := tx.Get(s.Key); !exists {
			return noSuchKey(s.Key)
		}
		if err := checkKey(tx, s); err != nil {
			return err
		}
		tx.SetOperator(s.Operator)
		if err := tx.Delete(s.Key); err != nil {
			return err
		}
		return tx.AnnounceEdit("state deleted", map[string]any{"key": s.Key})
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

// edit runs an operator's change, which may be the repair of an object that has lost state.
func (e Editor) edit(
	ctx context.Context, object id.Object, requestID string, uploads []string, fn kernel.TxFunc,
) error {
	return e.Kernel.UpdateWithUploads(ctx, object, requestID, model.LostState, uploads, fn)
}
