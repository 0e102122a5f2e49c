package api

import (
	"io"
	"os"
	"strconv"

	"github.com/dbbasic/station/framework/api/filecache"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// fileSender is implemented by the http.ResponseWriter for a transport plugin on this machine.
type fileSender interface {
	// SendFile responds with size bytes of a local file, starting at the offset from, and returns when the response has ended. If it
	// returns false, it has had no effect.
	SendFile(status int, path string, from, size int64) bool
}

// fileSection is the part of a file that a response contains.
type fileSection struct {
	status int
	from   int64
	size   int64
}

// cachedCopy returns the copy from which to send part of a file, or nil if the file must be read from storage. If the copy is compressed,
// cachedCopy updates the part and the response headers. The caller must release the copy.
func (x fileTransfer) cachedCopy(object id.Object, f *storage.File, part *fileSection, compress bool) *filecache.Copy {
	if x.cache == nil || x.req.dryRun != nil {
		return nil
	}
	r := filecache.Request{Object: object, File: f, Gzip: compress}
	if part.size == f.Size { // a request for one byte must not make the station read the whole file
		r.Open = func() (io.ReadCloser, error) { return x.readFile(object, f, 0) }
	}
	cached := x.cache.Get(x.req.r.Context(), r)
	if cached != nil && compress {
		part.size = cached.Size
		markGzipped(x.req.w.Header())
		x.req.w.Header()["Content-Length"] = []string{strconv.FormatInt(cached.Size, 10)}
	}
	return cached
}

// sendCopy sends part of a cached file, through the transport if possible.
func (x fileTransfer) sendCopy(cached *filecache.Copy, part fileSection) error {
	// The transport cannot stop a download when its token is revoked.
	if w, ok := x.req.w.(fileSender); ok && x.req.Token == nil && w.SendFile(part.status, cached.Path, part.from, part.size) {
		x.req.headerSent = true
		return nil
	}
	f, err := os.Open(cached.Path)
	if err != nil {
		x.req.onlyStationHeaders()
		return errs.Wrap(errs.Unavailable, "api.sendCopy", err, "The file could not be read. Try again.")
	}
	defer f.Close() //nolint:errcheck // read-only
	return x.req.sendStream(part.status, io.NewSectionReader(f, part.from, part.size), part.size)
}
