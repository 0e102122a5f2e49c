package api

import (
	"context"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/dataedit"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// storeValue sets a state key in its own commit, and returns the hash of the stored value. If the error is errs.Unknown, the
// value might have been stored anyway.
func (a *shared) storeValue(ctx context.Context, s model.StateChange) (hash string, err error) {
	served, err := a.Sources.Find(s.Object)
	if err != nil {
		return "", err
	}
	limits := served.Script.Limits
	if err := checkKey(s.Key, limits.Key); err != nil {
		return "", err
	}
	s.Value, err = luahost.StateValue(s.Value, limits)
	if err != nil {
		return "", err
	}
	return storage.Hash(s.Value), a.editor().SetState(ctx, s)
}

// removeValue deletes a state key in its own commit.
func (a *shared) removeValue(ctx context.Context, d model.StateChange) error {
	if err := checkKey(d.Key, storage.MaxKey); err != nil {
		return err
	}
	return a.editor().DeleteState(ctx, d)
}

// checkKey returns an error unless key is a valid state key of at most limit bytes.
func checkKey(key string, limit int) error {
	switch {
	case key < keyspace.End || !utf8.ValidString(key):
		return errs.New(errs.Invalid, "bad_key", "A state key must be a non-empty UTF-8 string that does not start with a NUL byte.")
	case len(key) > limit:
		return errs.New(errs.TooLarge, "key_limit", "The state key exceeds the length limit of %s.", textutil.Size(int64(limit)))
	}
	return nil
}

func (a *shared) editor() dataedit.Editor { return dataedit.Editor{Kernel: a.Kernel} }
