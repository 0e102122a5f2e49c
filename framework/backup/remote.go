package backup

import (
	"context"
	"io"

	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/id"
)

// Paths of the requests with which another station imports an object from this station's staged file.
const (
	importPath = "/backup/import"
	stagedPath = "/backup/staged"
)

// maxPiece is the number of bytes that one request reads from a staged file.
const maxPiece = 4 << 20

// importForPeer imports one object from the staged file of the station that runs the restore.
func (m *Manager) importForPeer(ctx context.Context, from id.Station, in intent) (sources.Imported, error) {
	r, w := io.Pipe()
	defer r.Close() //nolint:errcheck // never fails
	go func() { _ = w.CloseWithError(m.fetchStaged(ctx, from, in.Export, w)) }()
	return m.Sources.Archives.Restore(ctx, m.Store, in.Restoration, r)
}

// fetchStaged copies a span of another station's staged file to w.
func (m *Manager) fetchStaged(ctx context.Context, from id.Station, all span, w io.Writer) error {
	for done := int64(0); done < all.Size; done += maxPiece {
		var piece []byte
		if err := m.Cluster.Request(ctx, from, stagedPath, span{all.Offset + done, min(all.Size-done, maxPiece)}, &piece); err != nil {
			return err
		}
		if _, err := w.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

// stagedPiece handles the requests that fetchStaged sends.
func (m *Manager) stagedPiece(ctx context.Context, _ id.Station, at span) (piece []byte, err error) {
	err = m.readStaged(ctx, at, func(r io.Reader) (err error) {
		piece, err = io.ReadAll(r)
		return err
	})
	return piece, err
}
