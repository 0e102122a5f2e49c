package stationtest

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// largeScript is the script of LargeArchive. GET returns row n, and POST rewrites 1,000 rows, starting at row n.
const largeScript = `
local function key(n) return string.format("invoice/%07d", n) end
function GET(request) return state.get(key(tonumber(request.n))) end
function POST(request)
  for n = tonumber(request.n), tonumber(request.n) + 999 do
    local row = state.get(key(n))
    row.paid = true
    state.set(key(n), row)
  end
end`

// LargeArchive streams the archive of an object whose rows are numbered from 0 and take up 216 bytes each on disk. A GET request with the
// parameter n returns row n, and a POST request marks 1,000 rows as paid, starting at row n.
func LargeArchive(rows int) io.Reader {
	r, w := io.Pipe()
	go func() { w.CloseWithError(writeLarge(w, rows)) }()
	return r
}

func writeLarge(w io.Writer, rows int) error {
	a, err := archive.NewWriter(w, archive.Header{Object: "large", Incarnation: 1, Sequence: 1, Head: 1})
	if err != nil {
		return err
	}
	created, note := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC), strings.Repeat("x", 116)
	err = a.StreamState(func(add func(storage.StateChange) error) error {
		for n := range rows {
			err := add(storage.StateChange{
				Key:   fmt.Sprintf("invoice/%07d", n),
				Value: fmt.Appendf(nil, `{"id":"%07d","note":%q,"paid":false,"sum":120}`, n, note),
				Stamp: hlc.Stamp{Time: hlc.At(created.Add(time.Duration(n) * time.Second)), Station: "station1"},
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	source := []byte(largeScript)
	versions := []storage.Version{{Number: 1, Time: created, Hash: storage.Hash(source)}}
	if err := a.Versions(versions, func(uint64) ([]byte, error) { return source, nil }); err != nil {
		return err
	}
	if err := a.Files(nil, nil); err != nil {
		return err
	}
	return a.Close()
}
