package replication

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// snapshot stages a complete download of an object, to replace this station's replica. The replica stays intact until the last part
// has arrived, because all replicas might be replaced at the same time, and the sending station's disk might fail during the transfer.
type snapshot struct {
	replaces lineage.CommitID  // the head of the replica
	includes lineage.CommitID  // a commit that the download must contain, or else the replica's changes would be lost
	versions []storage.Version // the source versions that the replica has lost

	file  *os.File // holds all parts but the last; nil until a part is staged
	sizes []int    // size of each part in the file
}

// stage appends a part to the snapshot's temporary file in dir.
func (s *snapshot) stage(dir string, part storage.Commit) error {
	encoded, err := kernelside.EncodeCommits([]storage.Commit{part})
	if err != nil {
		return err
	}
	if s.file == nil {
		s.file, err = createUnnamed(dir)
		if err != nil {
			return err
		}
	}
	s.sizes = append(s.sizes, len(encoded))
	_, err = s.file.Write(encoded)
	return err
}

// createUnnamed creates a file that disappears when it is closed or the process ends.
func createUnnamed(dir string) (*os.File, error) {
	err := folder.Make(dir)
	if err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(dir, "*"+draftFile)
	if err != nil {
		return nil, err
	}
	err = os.Remove(f.Name())
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// clear drops the staged parts.
func (s *snapshot) clear() {
	if s.file != nil {
		_ = s.file.Close() // the file's content is no longer needed
	}
	s.file, s.sizes = nil, nil
}

// install replaces the replica with the staged parts, the final part and their losses, unless checkEpoch fails.
// The caller holds the pulling lock.
func (c *Replicator) install(ctx context.Context, epoch uint64, s *snapshot, last storage.Commit, losses []storage.Loss) error {
	object := last.Object
	unlock, err := c.lockWriting(ctx, object)
	if err != nil {
		return err
	}
	defer unlock()
	if err := c.checkEpoch(object, epoch); err != nil {
		return err
	}
	now := c.objectState(object)
	position := lineage.Position(last.Position)
	download := lineage.Replica{Position: position, Timelines: lineage.ParseTimelines(last.Timelines, position)}
	if now.at != s.replaces || !download.Contains(s.includes) {
		return errs.New(errs.Unavailable, "", "The history of the object %q changed during replication.", object)
	}
	err = c.resetLocked(ctx, object, s.versions...)
	if err == nil {
		err = c.inherit(ctx, losses...)
	}
	if err != nil {
		return err
	}
	var offset int64
	for _, size := range s.sizes {
		encoded, err := io.ReadAll(io.NewSectionReader(s.file, offset, int64(size)))
		if err != nil {
			return err
		}
		offset += int64(size)
		parts, err := kernelside.DecodeCommits(encoded)
		if err != nil {
			return err
		}
		err = c.write(ctx, object, lineage.CommitID{}, parts[0])
		if err != nil {
			return err
		}
	}
	if position == 0 && object.IsInstance() && len(losses) == 0 {
		return c.Dispatch.Purge(ctx, object, lineage.CommitID{})
	}
	if position == 0 { // the sending station has no data
		return nil
	}
	return c.write(ctx, object, lineage.CommitID{}, last)
}
