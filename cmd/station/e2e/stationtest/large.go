package stationtest

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// largeScript is the script of LargeBackup. GET returns row n, and POST rewrites 1,000 rows, starting at row n.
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

// Restore restores a backup, and fails the test unless that succeeds. The query is empty or starts with "?".
func (s *Station) Restore(query string, backup io.Reader) {
	s.T.Helper()
	events := string(s.Fetch(http.MethodPut, "/api/restore"+query, backup, http.StatusOK))
	if !strings.Contains(events, `"result"`) {
		s.T.Fatalf("the restore failed: %s", events)
	}
}

// LargeBackup streams a backup of the object "large", whose rows are numbered from 0 and take up 216 bytes each on disk. A GET request
// with the parameter n returns row n, and a POST request marks 1,000 rows as paid, starting at row n.
func LargeBackup(rows int) io.Reader {
	export := streamOf(func(w io.Writer) error { return writeLarge(w, rows) })
	return streamOf(func(w io.Writer) error { return wrapLarge(w, export) })
}

func streamOf(write func(io.Writer) error) io.Reader {
	r, w := io.Pipe()
	go func() { w.CloseWithError(write(w)) }()
	return r
}

// wrapLarge writes a backup that holds the output of writeLarge.
func wrapLarge(w io.Writer, export io.Reader) error {
	sum := sha256.New()
	out := tar.NewWriter(io.MultiWriter(w, sum))
	var failed error
	add := func(name string, size int64, content io.Reader) {
		err := out.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: time.Unix(0, 0), Format: tar.FormatPAX})
		if err == nil {
			_, err = io.Copy(out, content)
		}
		failed = errors.Join(failed, err, out.Flush())
	}
	addText := func(name, text string) { add(name, int64(len(text)), strings.NewReader(text)) }
	addText("format", "dbbasic station backup 1\n")
	for entries := tar.NewReader(export); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		add("objects/large/"+h.Name, h.Size, entries)
	}
	addText("deployments.json", "null")
	addText("manifest.json", `{"time":"2026-01-01T00:00:00Z","only":"large","objects":[{"id":"large","path":"large.lua"}]}`)
	addText("sha256", fmt.Sprintf("%x  -\n", sum.Sum(nil)))
	return errors.Join(failed, out.Close())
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
