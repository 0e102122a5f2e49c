package server

import (
	"cmp"
	"context"
	"io"
	"math"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Files lists an object's files as of its last commit, and says whether others follow. A limit of 0 means all.
func (h *Host) Files(ctx context.Context, q storage.FilesQuery) (list []storage.File, more bool, err error) {
	if err := h.inService(q.Object); err != nil {
		return nil, false, err
	}
	for most := cmp.Or(q.Limit, math.MaxInt-1); ; q.After = list[len(list)-1].Name {
		q.Limit = min(storage.MaxPage, most+1-len(list)) // one more tells whether there is more
		page, err := h.store.Files(ctx, q)
		if err != nil {
			return nil, false, err
		}
		if list = append(list, page...); len(list) > most {
			return list[:most], true, nil
		}
		if len(page) < q.Limit {
			return list, false, nil
		}
	}
}

// File gives one file.
func (h *Host) File(ctx context.Context, object id.Object, name string) (storage.File, error) {
	err := h.inService(object)
	if err == nil {
		err = storage.CheckFileName(name)
	}
	if err != nil {
		return storage.File{}, err
	}
	list, err := h.store.Files(ctx, storage.FilesQuery{Object: object, Prefix: name, Limit: 1}) // the first with a prefix is the prefix itself
	switch {
	case err != nil:
		return storage.File{}, err
	case len(list) == 0 || list[0].Name != name:
		return storage.File{}, errs.New(errs.NotFound, "no_such_file", "There is no file %q.", name)
	}
	return list[0], nil
}

// inService says why an object does not answer calls, if it does not.
func (h *Host) inService(object id.Object) error {
	_, err := h.objects.Find(object)
	return err
}

// PutFile makes the bytes of r a file of the object, in a commit of its own between two of its calls. Nothing is read
// of r if the object does not take the file as it is. An error of r is given back as it is and changes nothing; ctx
// may have no deadline, and once r has ended the time of a call begins. isNew says that there was none of that name.
// After errs.Unknown the file may have been stored.
func (h *Host) PutFile(ctx context.Context, f model.FileChange, r io.Reader) (stored storage.File, isNew bool, err error) {
	if err := storage.CheckFileName(f.Name); err != nil {
		return storage.File{}, false, err
	}
	if err := storage.CheckMediaType(f.Type); err != nil {
		return storage.File{}, false, err
	}
	life, err := h.dispatch.TakesFile(ctx, f)
	if err != nil {
		return storage.File{}, false, err
	}
	u, err := h.Receive(ctx, f.Object, r)
	if err != nil {
		return storage.File{}, false, err
	}
	return h.dispatch.PutFile(ctx, f, life, u)
}

// DeleteFile ends a file, as PutFile makes one.
func (h *Host) DeleteFile(ctx context.Context, d model.FileChange) error {
	if err := storage.CheckFileName(d.Name); err != nil {
		return err
	}
	return h.dispatch.DeleteFile(ctx, d)
}

// SetState sets a key of an object's state, in a commit of its own between two of its calls. After errs.Unknown the
// value may have been stored. It gives the hash of the value as it is stored.
func (h *Host) SetState(ctx context.Context, s model.StateChange) (hash string, err error) {
	served, err := h.objects.Find(s.Object)
	if err != nil {
		return "", err
	}
	limits := served.Script.Limits
	if err := checkKey(s.Key, limits.Key); err != nil {
		return "", err
	}
	if s.Value, err = luahost.StateValue(s.Value, limits); err != nil {
		return "", err
	}
	return storage.Hash(s.Value), h.dispatch.SetState(ctx, s)
}

// DeleteState ends a key, as SetState makes one.
func (h *Host) DeleteState(ctx context.Context, d model.StateChange) error {
	if err := checkKey(d.Key, storage.MaxKey); err != nil {
		return err
	}
	return h.dispatch.DeleteState(ctx, d)
}

// checkKey says why a text is no key of a state.
func checkKey(key string, most int) error {
	switch {
	case key < jobs.End || !utf8.ValidString(key):
		return errs.New(errs.Invalid, "bad_key", "A key of the state is UTF-8 text, not empty, and does not begin with the byte 0.")
	case len(key) > most:
		return errs.New(errs.TooLarge, "key_limit", "A key of the state may have %d bytes.", most)
	}
	return nil
}

// Status returns what an object is doing now, and where its replicas are.
func (h *Host) Status(ctx context.Context, object id.Object) (model.Status, membership.Home, error) {
	s, err := h.dispatch.Status(object)
	if err != nil {
		return s, membership.Home{}, err
	}
	return s, h.homeOf(ctx, object), nil
}
