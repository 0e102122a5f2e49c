package sources

import (
	"archive/tar"
	"bytes"
	"io"
	"time"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// versionList is the part of an archive that lists the versions. See package archive.
const versionList = "versions/metadata.tsv"

// editVersions returns the archive in r with edit applied to the metadata of each version. Closing the result closes r.
func editVersions(r *io.PipeReader, edit func(*storage.Version)) *io.PipeReader {
	edited, w := io.Pipe()
	go func() {
		err := copyEdited(w, r, edit)
		_ = w.CloseWithError(err) // never fails
		_ = r.CloseWithError(err)
	}()
	return edited
}

func copyEdited(w io.Writer, r io.Reader, edit func(*storage.Version)) error {
	from, to := tar.NewReader(r), tar.NewWriter(w)
	for {
		h, err := from.Next()
		if err != nil {
			return err
		}
		var content io.Reader = from
		size := h.Size
		if h.Name == versionList {
			list, err := io.ReadAll(from) // the validator limits the size
			if err != nil {
				return err
			}
			list = editList(list, edit)
			content, size = bytes.NewReader(list), int64(len(list))
		}
		if err := to.WriteHeader(&tar.Header{Name: h.Name, Size: size, Mode: 0o600, ModTime: time.Unix(0, 0)}); err != nil {
			return err
		}
		if _, err := io.Copy(to, content); err != nil {
			return err
		}
		if h.Name == versionList {
			return copyRest(w, r, to, h.Size)
		}
	}
}

// copyRest copies the parts that follow a part of the given size, unchanged.
func copyRest(w io.Writer, r io.Reader, to *tar.Writer, size int64) error {
	if err := to.Flush(); err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, r, -size&(tarBlock-1)); err != nil {
		return err
	}
	_, err := io.Copy(w, r)
	return err
}

// editList applies edit to each line of a version list. It keeps the header, and leaves invalid lines for the validator to report.
func editList(list []byte, edit func(*storage.Version)) (edited []byte) {
	cols := make([][]byte, text.VersionsColumns)
	for line := range bytes.Lines(list) {
		v, ok := storage.Version{}, false
		if text.Split(bytes.TrimSuffix(line, []byte("\n")), cols) != text.Damaged {
			v, ok = text.ParseVersion(cols)
		}
		if !ok {
			edited = append(edited, line...)
			continue
		}
		edit(&v)
		edited = text.Seal(text.AppendVersion(edited, &v), len(edited))
	}
	return edited
}
