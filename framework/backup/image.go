package backup

import (
	"context"
	"encoding/json"
	"io"
	"slices"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/backup/logship"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// An image is a backup with everything in a standalone station's storage, for "station recover". Only ReadMachine and ReadImage return
// the additional entries, and no API operation calls them.

// Machine is what a station needs besides its storage. It holds secrets, so it must be empty unless the destination is encrypted.
type Machine struct {
	Settings []byte            `json:"settings,omitzero"` // the settings file
	Env      []byte            `json:"env,omitzero"`      // the environment variables, as a shell script
	Files    map[string][]byte `json:"files,omitzero"`    // by path in the data folder
	LogKey   []byte            `json:"log_key,omitzero"`
}

// Metadata is what storage knows besides its exports. It is read after them.
type Metadata struct {
	Objects map[id.Object]Tip `json:"objects"`
	Losses  []storage.Loss    `json:"losses"`
}

// Tip is the part of storage.ObjectInfo that an export lacks, as of a sequence number.
type Tip struct {
	Sequence uint64 `json:"seq"`
	Position uint64 `json:"pos,omitzero"`
	Due      uint64 `json:"due,omitzero"`
	Absent   bool   `json:"absent,omitzero"`
}

// ImageOptions holds the optional content of an image.
type ImageOptions struct {
	Machine  Machine // CreateImage sets Files and LogKey
	Files    logship.Files
	Recorder *logship.Recorder
}

// CreateImage is like Create, but writes an image. It sets Manifest.Log unless the log has failed, or an export is missing.
func (m *Manager) CreateImage(ctx context.Context, w io.Writer, o ImageOptions) (Manifest, error) {
	return m.create(ctx, w, "", func(c *creation) error { return c.saveImage(ctx, o) })
}

func (c *creation) saveImage(ctx context.Context, o ImageOptions) (err error) {
	endLog := func() logship.Span { return logship.Span{} }
	if o.Recorder != nil {
		o.Machine.LogKey, endLog = o.Recorder.BeginBackup(ctx)
	}
	o.Machine.Files, err = o.Files.Read()
	if err != nil {
		c.fail("the certificates", errs.New(errs.Unavailable, "", "%v", err))
	}
	if err := c.w.jsonEntry(machineEntry, o.Machine); err != nil {
		return err
	}
	failed := len(c.manifest.Failed) // those so far, such as an unfinished restore, do not concern storage
	meta := Metadata{Objects: map[id.Object]Tip{}}
	if err := c.saveInternal(ctx, reserved.Prefix, meta.Objects); err != nil { // first, because these refer to versions
		return err
	}
	if err := c.saveSelection(ctx); err != nil {
		return err
	}
	if err := c.saveInternal(ctx, "", meta.Objects); err != nil {
		return err
	}
	meta.Losses, err = c.Store.Losses(ctx)
	if err != nil {
		return err
	}
	if len(c.manifest.Failed) == failed {
		c.manifest.Log = endLog()
	}
	text, err := json.Marshal(meta) // not indented, because it lists every object
	if err != nil {
		return err
	}
	return c.w.entry(metadataEntry, text)
}

// saveInternal writes what storage holds under a prefix and the backup lacks so far: reserved objects, and the remains of deleted ones.
// It also updates their tips, and those of all other objects.
func (c *creation) saveInternal(ctx context.Context, prefix string, tips map[id.Object]Tip) error {
	saved := map[id.Object]bool{}
	for _, item := range slices.Concat(c.manifest.Objects, c.manifest.Modules) {
		saved[item.ID] = true
	}
	for q := (storage.ObjectsQuery{Prefix: prefix, Limit: storage.MaxPage}); ; {
		var page []storage.ObjectInfo
		err := sources.Retry(ctx, func() (err error) {
			page, err = c.Store.Objects(ctx, q)
			return err
		})
		if err != nil || len(page) == 0 {
			return err
		}
		for _, o := range page {
			_, seen := tips[o.Object]
			q.After, tips[o.Object] = o.Object, Tip{o.Sequence, o.Position, o.Due, o.Absent}
			if seen || saved[o.Object] || saved[o.Object.Script()] { // a newer instance is not part of the cut
				continue
			}
			_, err := c.saveWithRetries(ctx, section{internalFolder, o.Object}, sources.Listed{Object: o.Object})
			if c.w.out.err != nil {
				return c.w.out.err
			}
			reported := slices.ContainsFunc(c.manifest.Failed, func(f Failure) bool { return f.Name == string(o.Object) })
			if err != nil && !errs.Is(err, errs.NotFound) && !reported {
				c.fail(string(o.Object), err)
			}
		}
	}
}

// ReadMachine reads only the start of a backup. It returns nil if the backup is not an image. The errors are those of Verify.
func ReadMachine(from io.Reader) (m *Machine, err error) {
	r := newReader(from)
	err = r.readFormat()
	if err == nil && r.entry.Name == machineEntry {
		err = r.readJSON(machineEntry, &m)
	}
	if r.in.err != nil {
		return nil, r.in.err
	}
	return m, err
}

// ReadImage calls visit with each object in a backup, as storage has exported it. If an export fails while visit reads it, visit's
// error may be ignored, and the object may come again. The data must not be trusted until ReadImage returns nil.
func ReadImage(from io.Reader, visit func(object id.Object, export io.Reader) error) (Manifest, Metadata, error) {
	r := newReader(from)
	r.metadata = new(Metadata)
	c, err := r.read(func(s section, export io.Reader) error {
		stored, err := archives.SkipModules(export)
		if err != nil {
			return err
		}
		return visit(s.id, stored)
	})
	return c.Manifest, *r.metadata, err
}
