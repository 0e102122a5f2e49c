package backup

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io"
)

// PeekManifest reads only the manifest at the end of a backup of the given size. It returns errs.Invalid if the backup was truncated or the
// manifest is invalid, but unlike ReadManifest it does not detect other damage. An error from r is returned unchanged.
func PeekManifest(r io.ReaderAt, size int64) (m Manifest, err error) {
	end := size - 4*blockSize // the start of the trailer
	block := make([]byte, blockSize)
	for at := end - blockSize; at >= max(0, end-maxJSON-blockSize); at -= blockSize {
		if _, err := r.ReadAt(block, at); err != nil {
			return m, err
		}
		if !bytes.HasPrefix(block, []byte(manifestEntry+"\x00")) { // JSON has no zero bytes
			continue
		}
		h, err := tar.NewReader(bytes.NewReader(block)).Next()
		if err != nil || at+blockSize+h.Size+padding(h.Size) != end {
			break
		}
		text := make([]byte, h.Size)
		if _, err := r.ReadAt(text, at+blockSize); err != nil {
			return m, err
		}
		if json.Unmarshal(text, &m) != nil {
			break
		}
		m.Size = size
		return m, nil
	}
	return Manifest{}, damaged("it does not end with a valid manifest")
}
