package journal

import (
	"fmt"
	"slices"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
)

// Each segment has an empty marker file outside the journal's folder. A marker without its segment shows that the segment was lost.
// Creating a marker needs no fsync, because a segment without a marker is replayed as usual.
const markerFormat = "journal-%d.live"

func (j *Journal) mark(n uint64) error {
	f, err := j.FS.Open(fmt.Sprintf(markerFormat, n), vfs.Create)
	if err != nil {
		return err
	}
	return f.Close()
}

// Remove removes a segment that is no longer needed. It does not sync the journal's folder, and may run concurrently with other methods.
func (j *Journal) Remove(n uint64) error {
	if err := vfs.UnlessMissing(j.FS.Remove(fmt.Sprintf(markerFormat, n))); err != nil {
		return err
	}
	if err := j.FS.SyncDir("."); err != nil {
		return err
	}
	return vfs.UnlessMissing(j.FS.Remove(Name(n)))
}

// reportMissing reports the marked segments that are not in the list, and removes their markers.
func (j *Journal) reportMissing(segments []uint64, to Reader) error {
	names, err := j.FS.ReadDir(".")
	if err != nil {
		return err
	}
	for _, name := range names {
		var n uint64
		if _, err := fmt.Sscanf(name, markerFormat, &n); err != nil || slices.Contains(segments, n) {
			continue
		}
		if err := to.Missing(Name(n)); err != nil {
			return err
		}
		if err := j.Remove(n); err != nil {
			return err
		}
	}
	return nil
}
