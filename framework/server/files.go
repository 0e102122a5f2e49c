package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// retryAfter is when a client that found too many streams may come back.
const retryAfter = time.Second

// streams counts what is under way.
type streams struct {
	exports, imports chan struct{}
}

func newStreams() streams {
	return streams{
		exports: make(chan struct{}, MaxExports), imports: make(chan struct{}, MaxImports),
	}
}

// take begins a stream of a kind; the caller ends it with give. what is what the station does with so many now.
func take(kind chan struct{}, what string) error {
	select {
	case kind <- struct{}{}:
		return nil
	default:
		e := errs.New(errs.Busy, "", "The station "+what+" now; try again later.", cap(kind))
		e.RetryAfter = retryAfter
		return e
	}
}

func give(kind chan struct{}) { <-kind }

// Upload puts the bytes of r aside for a call that names them, which uses up what its script makes files of. Nothing
// is read of r if no call with that method and route could use it. An error of r is given back as it is and leaves nothing; ctx may have no
// deadline. An upload that no call names is to be dropped by who made it.
func (h *Host) Upload(ctx context.Context, object id.Object, method, route string, r io.Reader) (storage.Upload, error) {
	s, err := h.objects.Find(object)
	if err == nil {
		err = s.OutOfService()
	}
	if err != nil {
		return storage.Upload{}, err
	}
	d, err := h.objects.Declared(ctx, s.Script)
	if err == nil && d.Routes == nil { // the script did not load
		waited := h.dispatch.Occupy(ctx, func(pass func()) {
			var vm *luahost.VM
			if vm, err = s.Script.Load(pass); err == nil {
				vm.Close()
			}
		})
		err = cmp.Or(waited, err)
	}
	if err == nil && d.Routes != nil {
		err = answers(d, method, route)
	}
	if err != nil {
		return storage.Upload{}, err
	}
	return h.Receive(ctx, object, r)
}

// answers says why an object does not answer a method at a path.
func answers(d *sources.Declared, method, route string) error {
	methods, route := d.Methods, cmp.Or(route, "/")
	if route != "/" {
		methods = d.Routes.Methods(route, routes.Public)
	}
	switch {
	case slices.Contains(methods, method):
		return nil
	case len(methods) == 0:
		return model.NoSuchPath(route)
	}
	return &errs.Error{Kind: errs.MethodNotAllowed, Allow: slices.Clone(methods),
		Message: "The object does not answer " + method + "; it answers " + strings.Join(methods, ", ") + "."}
}

// Receive puts the bytes of a file aside, also for an object that does not exist yet. Errors: also errs.TooLarge.
func (h *Host) Receive(ctx context.Context, object id.Object, r io.Reader) (storage.Upload, error) {
	u, err := h.store.WriteFile(ctx, object, http.MaxBytesReader(nil, io.NopCloser(r), h.dispatch.Limits.File))
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		err = errs.New(errs.TooLarge, "file_too_large", "A file may have %d bytes at most.", h.dispatch.Limits.File)
	}
	return u, err
}

// DropUploads removes the uploads of a call that will not be made.
func (h *Host) DropUploads(c *model.Call) { h.dispatch.DropUploads(c) }

// ReadFile gives the bytes of a file with that hash from an offset on: those that a Result named, or none. ctx may
// have no deadline.
func (h *Host) ReadFile(ctx context.Context, object id.Object, name, hash string, from int64) (io.ReadCloser, error) {
	if err := h.inService(object); err != nil {
		return nil, err
	}
	f, r, err := h.store.ReadFile(ctx, object, name, from)
	if err == nil && f.Hash != hash {
		_ = r.Close() // nothing was read
		err = errs.New(errs.NotFound, "", "The file %q has another content.", name)
	}
	if errs.Is(err, errs.NotFound) {
		e := errs.New(errs.Unavailable, "file_changed", "The file %q was replaced or deleted meanwhile; try again.", name)
		e.Op, e.Err = "kernel.ReadFile", err
		err = e
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// streaming gives what was opened in a place of that kind, which an error frees.
func streaming(kind chan struct{}, r io.ReadCloser, err error) (io.ReadCloser, error) {
	if err != nil {
		give(kind)
		return nil, err
	}
	return &stream{ReadCloser: r, end: sync.OnceFunc(func() { give(kind) })}, nil
}

// stream is what is being read; it keeps its place until it is closed.
type stream struct {
	io.ReadCloser
	end func()
}

func (s *stream) Close() error {
	s.end()
	return s.ReadCloser.Close()
}
