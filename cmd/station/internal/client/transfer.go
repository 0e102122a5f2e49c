package client

import (
	"archive/tar"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/sdk/storage"
)

// input opens a file, or the standard input where name is "-".
func (c *call) input(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(c.InOrStdin()), nil
	}
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return nil, cli.Usage("%s is a folder: name a file", name)
	}
	return os.Open(name)
}

// maxSent is the most bytes that are sent as one script or body. It is more than a
// station takes, so that the station says what its limit is.
const maxSent = 16 << 20

// readInput reads a file, or the standard input where name is "-".
func (c *call) readInput(name string) ([]byte, error) {
	in, err := c.input(name)
	if err != nil {
		return nil, err
	}
	defer in.Close() //nolint:errcheck // it was only read
	b, err := io.ReadAll(io.LimitReader(in, maxSent+1))
	if err == nil && len(b) > maxSent {
		err = fmt.Errorf("%s has more than %d bytes, which no station takes here", name, maxSent)
	}
	return b, err
}

// mediaOf gives the content type that the ending of a name stands for.
func mediaOf(name string) string {
	return cmp.Or(storage.MediaType(name), "application/octet-stream")
}

// put sends a file, or the standard input where from is "-", as the body of a PUT.
func (c *call) put(path string, header http.Header, label, from string) error {
	in, err := c.input(from)
	if err != nil {
		return err
	}
	return c.upload(path, header, label, in)
}

// putTar sends a folder as the body of a PUT, as tar writes it. It skips hidden files and lists them on standard error.
func (c *call) putTar(path string, header http.Header, label, from string) error {
	in, out := io.Pipe()
	folder := &visibleFS{FS: os.DirFS(from)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		t := tar.NewWriter(out)
		err := t.AddFS(folder)
		if err == nil {
			err = t.Close()
		}
		if err != nil {
			err = &fs.PathError{Op: "read", Path: from, Err: err}
		}
		_ = out.CloseWithError(err) // it never fails
	}()
	err := c.upload(path, header, label, in) // closes the pipe, which stops the goroutine
	<-done
	for _, name := range folder.skipped {
		fmt.Fprintf(c.ErrOrStderr(), "Skipped %s: hidden files are not uploaded with a folder.\n", cli.Visible(name, ""))
	}
	return err
}

// visibleFS omits hidden files from directory listings, so that they never leave this machine.
type visibleFS struct {
	fs.FS

	skipped []string
}

// ReadDir implements fs.ReadDirFS.
func (v *visibleFS) ReadDir(dir string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(v.FS, dir)
	var visible []fs.DirEntry
	for _, entry := range entries {
		if storage.IsHiddenFile(entry.Name()) {
			v.skipped = append(v.skipped, filepath.Join(dir, entry.Name()))
		} else {
			visible = append(visible, entry)
		}
	}
	return visible, err
}

// ReadLink implements fs.ReadLinkFS.
func (v *visibleFS) ReadLink(name string) (string, error) { return fs.ReadLink(v.FS, name) }

// Lstat implements fs.ReadLinkFS.
func (v *visibleFS) Lstat(name string) (fs.FileInfo, error) { return fs.Lstat(v.FS, name) }

// upload sends what is read of in as the body of a PUT, and closes it.
func (c *call) upload(path string, header http.Header, label string, in io.ReadCloser) error {
	defer in.Close()                     //nolint:errcheck // it was only read
	header.Set("Expect", "100-continue") // what the station refuses is not sent
	r := request{method: http.MethodPut, path: path, header: header}
	if f, ok := in.(*os.File); ok {
		if info, err := f.Stat(); err == nil {
			r.size = info.Size()
		}
	}
	sent := cli.NewProgress(c.ErrOrStderr(), label, r.size)
	defer sent.Clear()
	r.sent, r.body = sent, io.TeeReader(in, sent)
	if r.size > 0 { // a file may grow meanwhile
		r.body = io.LimitReader(r.body, r.size)
	}
	return c.change(label, r)
}

// get writes what the station answers at a path into the file that is named, or to the standard
// output for "-". Where none is named, or a folder, the file has the last part of its own name. Its bytes have
// the hash that the station says, if it says one, and the given media type, unless that is "".
// written is the path of the file, or "-".
func (c *call) get(path, media, name, to string) (written string, err error) {
	if info, err := os.Stat(to); to == "" || err == nil && info.IsDir() {
		base := filepath.Base(name)
		if base == "-" || !filepath.IsLocal(name) {
			return "", cli.Usage("a file cannot be called %q here: say what to call it", cli.Visible(name, ""))
		}
		to = filepath.Join(to, base)
	}
	if to != "-" {
		if err := mayWrite(to, c.is("force")); err != nil { // before anything is sent
			return "", err
		}
	} else if cli.IsTerminal(c.OutOrStdout()) {
		return "", cli.Usage("the bytes are not shown on a terminal: name a file, or send them to one with > FILE")
	}
	resp, err := c.open(request{path: path})
	if err != nil {
		return "", err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	if media != "" && resp.Header.Get("Content-Type") != media {
		return "", c.noStation("the response has the type %q instead of %s", resp.Header.Get("Content-Type"), media)
	}
	got := cli.NewProgress(c.ErrOrStderr(), name, max(resp.ContentLength, 0))
	defer got.Clear()
	if to == "-" {
		return to, c.receive(io.MultiWriter(c.OutOrStdout(), got), resp)
	}
	return to, writeFile(to, c.is("force"), func(w io.Writer) error { return c.receive(io.MultiWriter(w, got), resp) })
}

// receive copies an answer and checks its hash.
func (c *call) receive(w io.Writer, resp *http.Response) error {
	sum := sha256.New()
	n, err := io.Copy(io.MultiWriter(w, sum), resp.Body)
	if c.Context().Err() != nil { // an interrupt
		return c.Context().Err()
	}
	if _, local := errors.AsType[*fs.PathError](err); local {
		return err
	}
	if err != nil {
		return fmt.Errorf("the station broke the answer off after %d bytes, and nothing is kept of it: try again (%w)", n, err)
	}
	if want := strings.Trim(resp.Header.Get("ETag"), `"`); want != "" && want != hex.EncodeToString(sum.Sum(nil)) {
		return errors.New("what arrived is not what the station has, by its hash: try again")
	}
	return nil
}

// writeFile writes a file that has its name once all of it is there. One that exists is replaced
// with force alone.
func writeFile(path string, force bool, write func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.part") // readable for its owner alone: what a station keeps private stays so
	if err != nil {
		return err
	}
	err = errors.Join(write(f), f.Sync(), f.Close())
	if err == nil {
		err = mayWrite(path, force) // it may have appeared meanwhile
	}
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

func mayWrite(path string, force bool) error {
	switch info, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is no file that can be replaced: name another", path)
	case !force:
		return fmt.Errorf("%s exists already: replace it with --force, or name another", path)
	}
	return nil
}
