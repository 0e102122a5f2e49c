package api

import (
	"context"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// storeValue sets a state key, or only the given field of its value, in a separate commit. It returns the hash of the key's new value. If
// the error is errs.Unknown, the value might have been stored anyway.
func (x stateHandler) storeValue(ctx context.Context, s model.StateChange, field string) (hash string, err error) {
	served, err := x.Sources.Find(s.Object)
	if err != nil {
		return "", err
	}
	limits := served.Script.Limits
	if err := checkKey(s.Key, limits.Key); err != nil {
		return "", err
	}
	if s.TTL != nil && *s.TTL > 0 && len(s.Key) > keyspace.MaxExpiring {
		return "", errs.New(errs.TooLarge, "key_limit",
			"A state key with a ttl exceeds the length limit of %d bytes.", keyspace.MaxExpiring)
	}
	s.Value, err = luahost.StateValue(s.Value, limits)
	if err != nil {
		return "", err
	}
	if field == "" {
		return storage.Hash(s.Value), x.editor.SetState(ctx, s)
	}
	whole, err := x.editor.SetField(ctx, s, field, func(value []byte) error {
		_, err := luahost.StateValue(value, limits)
		return err
	})
	return storage.Hash(whole), err
}

// parseTTL parses the value of the "ttl" parameter. It returns 0 for "never".
func parseTTL(text string) (time.Duration, error) {
	if text == "never" {
		return 0, nil
	}
	seconds, err := strconv.ParseFloat(text, 64)
	if err != nil || !(seconds >= keyspace.MinTTL && seconds <= keyspace.MaxTTL) {
		return 0, errs.New(errs.Invalid, "bad_parameter",
			`The parameter "ttl" must be a number of seconds from %v to 100 years, or "never".`, keyspace.MinTTL)
	}
	return time.Duration(seconds * float64(time.Second)), nil
}

// removeValue deletes a state key in its own commit.
func (x stateHandler) removeValue(ctx context.Context, d model.StateChange) error {
	if err := checkKey(d.Key, storage.MaxKey); err != nil {
		return err
	}
	return x.editor.DeleteState(ctx, d)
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
