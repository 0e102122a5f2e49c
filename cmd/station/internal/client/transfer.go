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
	"github.com/dbbasic/station/sdk/storage/folder"
)

// input opens a file, or standard input if name is "-".
func (c *call) input(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(c.InOrStdin()), nil
	}
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return nil, cli.Usage("%s is a folder, not a file", name)
	}
	return os.Open(name)
}

// maxSent is the size limit in bytes for a script or body. It exceeds the station's default limit, so that the user sees the
// station's own error.
const maxSent = 16 << 20

// readInput reads a file, or standard input if name is "-".
func (c *call) readInput(name string) ([]byte, error) {
	in, err := c.input(name)
	if err != nil {
		return nil, err
	}
	defer in.Close() //nolint:errcheck // read-only
	b, err := io.ReadAll(io.LimitReader(in, maxSent+1))
	if err == nil && len(b) > maxSent {
		err = fmt.Errorf("%s exceeds the size limit of %d MiB", name, maxSent>>20)
	}
	return b, err
}

// mediaOf returns the media type for a file name's extension.
func mediaOf(name string) string {
	return cmp.Or(storage.MediaType(name), "application/octet-stream")
}

// put sends a file as the body of a PUT, or standard input if from is "-".
func (c *call) put(path string, header http.Header, label, from string) error {
	in, err := c.input(from)
	if err != nil {
		return err
	}
	return c.upload(path, header, label, in)
}

// putTar sends a folder as a tar archive in the body of a PUT. It skips hidden files and lists them on standard error.
func (c *call) putTar(path string, header http.Header, label, from string) error {
	in, out := io.Pipe()
	files := &visibleFS{FS: os.DirFS(from)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		t := tar.NewWriter(out)
		err := t.AddFS(files)
		if err == nil {
			err = t.Close()
		}
		if err != nil {
			err = &fs.PathError{Op: "read", Path: from, Err: err}
		}
		_ = out.CloseWithError(err) // never fails
	}()
	err := c.upload(path, header, label, in) // closes the pipe, which stops the goroutine
	<-done
	for _, name := range files.skipped {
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

// upload streams the given reader as the body of a PUT, and then closes the reader.
func (c *call) upload(path string, header http.Header, label string, in io.ReadCloser) error {
	defer in.Close()                     //nolint:errcheck // read-only
	header.Set("Expect", "100-continue") // avoids sending a body that the station would reject
	r := request{method: http.MethodPut, path: path, header: header}
	if f, ok := in.(*os.File); ok {
		if info, err := f.Stat(); err == nil {
			r.size = info.Size()
		}
	}
	sent := cli.NewProgress(c.ErrOrStderr(), label, r.size)
	defer sent.Clear()
	r.sent, r.body = sent, io.TeeReader(in, sent)
	if r.size > 0 { // the file may grow during the upload
		r.body = io.LimitReader(r.body, r.size)
	}
	return c.change(label, r)
}

// download fetches path and saves the response in the file that the to argument names, or writes it to standard output if
// to is "-". If to is empty or a folder, the file is named after the last element of name. download verifies the hash if the
// station sends one.
func (c *call) download(path, name, to string) error {
	if info, err := os.Stat(to); to == "" || err == nil && info.IsDir() {
		base := filepath.Base(name)
		if base == "-" || !filepath.IsLocal(name) {
			return cli.Usage("%q cannot be used as a local file name; specify FILE", cli.Visible(name, ""))
		}
		to = filepath.Join(to, base)
	}
	if to != "-" {
		if err := mayWrite(to, c.is("force")); err != nil { // fail before downloading
			return err
		}
	} else if cli.IsTerminal(c.OutOrStdout()) {
		return cli.Usage("refusing to write file contents to a terminal; specify FILE, or redirect the output with > FILE")
	}
	resp, err := c.open(request{path: path})
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	got := cli.NewProgress(c.ErrOrStderr(), name, max(resp.ContentLength, 0))
	defer got.Clear()
	if to == "-" {
		return c.receive(io.MultiWriter(c.OutOrStdout(), got), resp)
	}
	return writeFile(to, c.is("force"), func(w io.Writer) error { return c.receive(io.MultiWriter(w, got), resp) })
}

// receive copies a response body to w and verifies its hash.
func (c *call) receive(w io.Writer, resp *http.Response) error {
	sum := sha256.New()
	n, err := io.Copy(io.MultiWriter(w, sum), resp.Body)
	if c.Context().Err() != nil { // the user interrupted the command
		return c.Context().Err()
	}
	if _, local := errors.AsType[*fs.PathError](err); local {
		return err
	}
	if err != nil {
		return fmt.Errorf("the download was interrupted after %s (%w); try again", cli.Size(n), err)
	}
	if want := strings.Trim(resp.Header.Get("ETag"), `"`); want != "" && want != hex.EncodeToString(sum.Sum(nil)) {
		return errors.New("the download does not match the hash reported by the station; try again")
	}
	return nil
}

// writeFile writes a file atomically. It replaces an existing file only if force is true.
func writeFile(path string, force bool, write func(io.Writer) error) error {
	return folder.WriteFile(path, 0o600, func(w io.Writer) error { // the mode keeps the station's data private
		if err := write(w); err != nil {
			return err
		}
		return mayWrite(path, force) // the file may have been created in the meantime
	})
}

func mayWrite(path string, force bool) error {
	switch info, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file and cannot be overwritten; choose a different name", path)
	case !force:
		return fmt.Errorf("%s already exists; use --force to overwrite it", path)
	}
	return nil
}
