package registry

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Source is the newest source of an object or module.
type Source struct {
	Object      id.Object `json:"-"`
	Path        string    `json:"path"`              // path of the script, relative to the scripts folder
	Incarnation uint64    `json:"life"`              // increases when the object is deleted and created again
	Deleted     bool      `json:"deleted,omitempty"` // if set, only Version.Number is kept; the next incarnation continues from it
	Removed     bool      `json:"removed,omitempty"` // the script was removed: the object is out of service, but keeps its data
	Version     Version   `json:"version"`
	Earlier     uint64    `json:"earlier,omitempty"` // the last version number of the object's earlier incarnations

	cached bool // the source was loaded from the cache, without its text
}

// Version is the registry's encoding of storage.Version. The two types are convertible.
type Version struct {
	Number  uint64        `json:"number"`
	Time    time.Time     `json:"time"`
	Author  string        `json:"author,omitempty"`
	Message string        `json:"message,omitempty"`
	Hash    string        `json:"hash,omitempty"`
	Uses    []storage.Use `json:"uses,omitempty"`
	Text    []byte        `json:"text,omitempty"`
	Path    string        `json:"path,omitempty"`
	NoHosts bool          `json:"no_hosts,omitempty"`
}

// Edit is a proposed new version of an object's source.
type Edit struct {
	Object  id.Object
	Path    string          // path of the script, relative to the scripts folder
	Base    uint64          // the version that the edit is based on; 0 for a new object
	Version storage.Version // without a Number
	Always  bool            // create a version even if the text and modules are those of the base version
}

// Published is the result of an Edit.
type Published struct {
	Source
	Created bool // a new version was created; false if the newest version already had this text
}

// Publish makes an edit the newest version. Errors: those of Next; errs.Unavailable without a leader.
func (r *Registry) Publish(ctx context.Context, e Edit) (done Published, err error) {
	err = r.propose(ctx, func(c cluster.Change) (err error) {
		head := r.sources[e.Object]
		if done, err = Next(head, e); err != nil || !done.Created && !head.Removed {
			return err
		}
		r.set(c, sourceKey+string(e.Object), done.Source)
		if r.ownerships[e.Object].Home == "" { // a new incarnation
			r.place(c, e.Object, r.homeCounts())
		}
		return nil
	})
	return done, err
}

// CodeStaleBase is the error code for an edit that is based on an outdated version.
const CodeStaleBase = "stale_base"

// Next returns the result of applying an edit to head, which is the object's newest source or the zero value. An edit with the same
// text as head creates no version, regardless of its base version, unless its modules or its path differ. A file that is copied to
// all stations at once therefore becomes a single version. Errors: errs.Conflict if the base version is older than the newest
// version.
func Next(head Source, e Edit) (Published, error) {
	v, old := e.Version, head.Version
	same := old.Hash != "" && v.Hash == old.Hash
	switch {
	case same && (e.Base != old.Number || slices.Equal(v.Uses, old.Uses) && v.Path == old.Path && !e.Always):
		head.Version.Text = v.Text
		head.Removed = false
		return Published{Source: head}, nil
	case e.Base < old.Number:
		return Published{}, errs.New(errs.Conflict, CodeStaleBase,
			"The change to %q is based on version %d, but the newest version is %d. Reapply your change to the newest version.",
			e.Object, e.Base, old.Number)
	}
	v.Number = e.Base + 1
	return Published{
		Created: true,
		Source: Source{
			Object:      e.Object,
			Path:        e.Path,
			Incarnation: max(head.Incarnation, 1),
			Version:     Version(v),
			Earlier:     head.earlier(),
		},
	}, nil
}

// earlier returns the Earlier field for the source that follows s.
func (s *Source) earlier() uint64 {
	if s.Deleted {
		return s.Version.Number
	}
	return s.Earlier
}

// Adopt adds sources from this station's storage to the registry, unchanged. A source is added if the registry does not know the
// object, if the registry has lost the object's newest versions, or if the object was deleted and then imported. This station
// becomes the home of any such object that has no home.
func (r *Registry) Adopt(ctx context.Context, all ...Source) error {
	return r.propose(ctx, func(c cluster.Change) error {
		for _, s := range all {
			head := r.sources[s.Object]
			if r.items[sourceKey+string(s.Object)].Revision > 0 && !s.IsAhead(head) {
				continue
			}
			s.Earlier = head.earlier()
			r.set(c, sourceKey+string(s.Object), s)
			l := r.ownerships[s.Object]
			switch {
			case l.Home != "":
			case head.Deleted: // the source was imported in place of the deleted object
				l = lineage.New(r.station, l)
				l.FirstEpoch = l.Epoch
			default:
				l = lineage.Ownership{Home: r.station}
			}
			r.set(c, homeKey+string(s.Object), l)
		}
		return nil
	})
}

// IsAhead reports whether s is a later version than head, the newest source in the registry. That happens if the registry
// has lost changes, or if s was imported after its object was deleted.
func (s Source) IsAhead(head Source) bool {
	return s.Incarnation == max(head.Incarnation, 1) && s.Version.Number > head.Version.Number
}

// Delete ends an object's current incarnation if the object's newest version matches number. Errors: errs.Conflict if another
// version is the newest; errs.Unavailable without a leader.
func (r *Registry) Delete(ctx context.Context, object id.Object, number uint64) error {
	return r.propose(ctx, func(c cluster.Change) error {
		head, known := r.sources[object]
		switch {
		case head.Deleted:
			return nil
		case known && number != head.Version.Number:
			return checkHead(object, head, number)
		}
		r.set(c, sourceKey+string(object), Source{
			Path:        head.Path,
			Incarnation: max(head.Incarnation, 1) + 1,
			Deleted:     true,
			Version:     Version{Number: number},
		})
		// Keep the epoch, because the next incarnation continues from it.
		c.Put[homeKey+string(object)] = mustMarshal(lineage.Ownership{Epoch: r.ownerships[object].Epoch})
		return nil
	})
}

// Remove takes an object or module out of service until its source is published again. v is the newest version, including the
// source text. Errors: the same as for Delete.
func (r *Registry) Remove(ctx context.Context, object id.Object, v storage.Version) error {
	return r.propose(ctx, func(c cluster.Change) error {
		head, known := r.sources[object]
		switch {
		case !known, head.Deleted, head.Removed:
			return nil
		case v.Number != head.Version.Number:
			return checkHead(object, head, v.Number)
		}
		head.Removed, head.Version.Text = true, v.Text
		r.set(c, sourceKey+string(object), head)
		return nil
	})
}

func checkHead(object id.Object, head Source, number uint64) error {
	return errs.New(errs.Conflict, "", "The object %q has changed: its newest version is %d, not %d. Review that version first.",
		object, head.Version.Number, number)
}

// Source returns an object's newest source, without the source text.
func (r *Registry) Source(object id.Object) (Source, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, known := r.sources[object]
	return s, known
}

// Sources returns the newest sources of all objects and modules, without the source text.
func (r *Registry) Sources() []Source {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Collect(maps.Values(r.sources))
}

// Changed waits until sources have changed, and returns each changed source once, including its text.
func (r *Registry) Changed(ctx context.Context) ([]Source, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-r.wake:
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Collect(maps.Values(r.fresh))
	clear(r.fresh)
	return all, nil
}
