package server

import (
	"context"
	"io"

	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// The most exports and imports at once. Each may hold the state of an object in
// memory, or the lists of its versions and files, here or in storage.
const (
	MaxExports = 8
	MaxImports = 4
)

// Export gives an object as one stream, as it was between two of its commits: the modules that it runs with, then what
// package archive describes.
// An error of Read means that the stream is no whole archive. ctx may have no deadline.
func (h *Host) Export(ctx context.Context, object id.Object) (io.ReadCloser, error) {
	if s, err := h.objects.Look(object); err == nil && s.Script == nil {
		return nil, errs.New(errs.Conflict, "module_conflict", "%q is a module: take its file %s.", object, s.Path)
	}
	if err := h.objects.Stored(ctx, object); err != nil {
		return nil, err
	}
	if err := take(h.streams.exports, "exports %d objects"); err != nil {
		return nil, err
	}
	r, err := h.objects.Export(ctx, h.store, object)
	if errs.Is(err, errs.NotFound) { // its script could not be stored so far
		err = errs.Wrap(errs.Unavailable, "kernel.Export", err, "Nothing is stored of the object %q yet; its metadata says why.", object)
	}
	return streaming(h.streams.exports, r, err)
}

// Import makes an object of such a stream, whole or not at all, whatever object the stream names. It is durable
// and in service when Import returns. It runs with the modules of this station, which gets those of the stream that it
// lacks. An error of r is given back as it is; ctx may have no deadline. After errs.Unknown the object may have been made.
func (h *Host) Import(ctx context.Context, object id.Object, r io.Reader) (sources.Imported, error) {
	if _, err := id.ParseObject(string(object)); err != nil {
		return sources.Imported{}, err
	}
	if err := take(h.streams.imports, "imports %d objects"); err != nil {
		return sources.Imported{}, err
	}
	defer give(h.streams.imports)
	done, err := h.objects.Import(ctx, h.store, object, r)
	if err == nil {
		h.awaitOthers(ctx, object, done.Version)
	}
	return done, err
}
