package server

import (
	"context"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Metadata gives what the script of an object declares of itself and what the station knows of it. It asks storage and
// not the object, so that one whose calls hang answers too.
func (h *Host) Metadata(ctx context.Context, caller id.Caller, object id.Object) (sources.Metadata, error) {
	s, err := h.objects.Look(object)
	if err != nil {
		return sources.Metadata{}, err
	}
	m := sources.Metadata{Object: object, Path: s.Path, Version: s.Version, Hash: s.Hash}
	if s.Script != nil {
		d, err := h.objects.Declared(ctx, s.Script)
		if err != nil {
			return sources.Metadata{}, err
		}
		if m.Declared, m.Methods = d.Fields, d.Methods; d.Routes != nil {
			m.Routes = d.Routes.Patterns
		}
	}
	if t := h.objects.Trouble(s); t.Kind != "" {
		if !caller.Has(id.RoleOperator) { // as outward does
			t.Line = 0
		}
		m.Trouble = &t
	}
	if s.OutOfService() != nil {
		return m, nil //nolint:nilerr // what is stored of it may be what is wrong
	}
	if err := kernel.EachVersion(ctx, h.store, object, func(*storage.Version) bool { m.Versions++; return false }); err != nil {
		return sources.Metadata{}, err
	}
	log, err := h.store.Logs(ctx, storage.LogsQuery{Object: object, Limit: sources.MaxCounted})
	if err != nil {
		return sources.Metadata{}, err
	}
	m.Entries, m.MoreEntries = uint64(len(log.Entries)), log.Next != ""
	m.Keys, m.MoreKeys, err = h.keys(ctx, object)
	return m, err
}

// Sizes says about how many bytes objects take on this station's disk, in the order of objects; of a member of a cluster these are its
// copies. Storage looks at the files of each, so ask for what is shown, and for storage.MaxPage at most.
func (h *Host) Sizes(ctx context.Context, objects []id.Object) ([]int64, error) {
	return h.store.Sizes(ctx, objects)
}

// Disk says how much room there is where the data folder is.
func (h *Host) Disk(ctx context.Context) (health.Disk, error) { return health.MeasureDisk(ctx, h.data) }

// keyPages is how many pages of state are read for the names of its keys: of large values each has about 4 MiB.
const keyPages = 4

// keys gives the first keys of an object's state, and says whether there are more.
func (h *Host) keys(ctx context.Context, object id.Object) (keys []string, more bool, err error) {
	q := storage.StateQuery{Object: object, After: jobs.Last}
	for range keyPages {
		q.Limit = sources.MaxCounted - len(keys)
		page, err := h.store.State(ctx, q)
		if err != nil {
			return nil, false, err
		}
		for _, item := range page.Items {
			keys = append(keys, item.Key)
		}
		if q.After = page.Next; page.Next == "" || len(keys) == sources.MaxCounted {
			break
		}
	}
	return keys, q.After != "", nil
}
