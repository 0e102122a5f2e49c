package deploy

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// The keys of the records. A key that ends in a slash is a prefix.
const (
	stateKey      = "state"       // state
	deploymentKey = "deployment/" // followed by a slot number that is reused, because the registry never forgets a key; Deployment
	journalKey    = "journal/"    // followed by an object ID; registry.Source. Only on a standalone station.
)

// Limits on the deployment records. The newest record and those in history.reversible are always kept.
const (
	MaxKept     = 100
	maxKeptSize = 2 << 20 // bytes
)

// records holds encoded records by key. In a change, a nil value deletes the record.
type records = map[string]json.RawMessage

// table stores records. *reserved.Table and registry.Deployments implement it.
type table interface {
	Records() records
	Update(ctx context.Context, change func(records) (records, error)) error
}

// Deployment is the record of a deployment.
type Deployment struct {
	Notes []sources.Note `json:"-"` // only in the result of Deploy; see sources.Plan.Saves

	Number    uint64    `json:"number"`
	Time      time.Time `json:"time"`
	Author    string    `json:"author"`
	Message   string    `json:"message,omitzero"`
	Commit    string    `json:"commit,omitzero"`
	RollsBack uint64    `json:"undoes,omitzero"` // the deployment that this one reversed; stored records use this name
	Changes   []Change  `json:"changes"`         // sorted by path; without unchanged sources

	Project string                     `json:"project,omitzero"`
	Static  map[id.Object]StaticChange `json:"static,omitempty"` // without unchanged manifests
	Claims  map[id.Object]Claim        `json:"claims,omitempty"`

	key          string // the record's key; empty if it is not stored yet
	RolledBackBy uint64 `json:"-"` // the deployment that reversed this one
	Unfinished   bool   `json:"-"` // this station does not run all of the new versions yet
}

// Action is the kind of change that a deployment makes to a source.
type Action string

// The possible actions. These values are stored in records and appear in the API.
const (
	Create    Action = "create"
	Update    Action = "update"
	Relink    Action = "relink" // only the object's modules change
	Prune     Action = "prune"
	Disown    Action = "disown" // the project gives up a module, which stays in service for other projects
	Unchanged Action = "unchanged"
)

// Change is the effect of a deployment on one object or module.
type Change struct {
	Object id.Object `json:"object"`
	Path   string    `json:"path"`
	Action Action    `json:"action"`
	Before uint64    `json:"before,omitzero"` // 0 if the source was not in service
	After  uint64    `json:"after,omitzero"`  // 0 if the source was pruned
	Forced bool      `json:"forced,omitzero"` // the change overwrote a conflict
}

// IsModule reports whether the change concerns a module or an embedded file in lib/.
func (c *Change) IsModule() bool { return scriptpath.IsModule(c.Path) }

// state is the record that holds the cumulative result of all deployments. Every deployment rewrites it, so concurrent deployments in a
// cluster conflict on this record and are serialized.
type state struct {
	Last     uint64                 `json:"last"`     // the number of the newest deployment
	Deployed map[id.Object]deployed `json:"deployed"` // the sources that were deployed and not pruned

	Owners map[id.Object][]string `json:"owners,omitempty"` // sorted project names; only a module can have several
	Static map[id.Object]string   `json:"static,omitempty"` // the hash of each object's last deployed manifest
}

// deployed identifies the last deployed version of a source. Conflicts are detected by comparing with that version.
type deployed struct {
	Path    string `json:"path"`
	Version uint64 `json:"version"`
	Hash    string `json:"hash"`
}

// history holds the decoded records, except for the journal.
type history struct {
	State       state        `json:"state"`
	Deployments []Deployment `json:"deployments"` // newest first
}

func decodeHistory(all records) (*history, error) {
	h := &history{State: state{Deployed: map[id.Object]deployed{}, Owners: map[id.Object][]string{}, Static: map[id.Object]string{}}}
	for key, value := range all {
		var err error
		switch {
		case key == stateKey:
			err = json.Unmarshal(value, &h.State)
		case strings.HasPrefix(key, deploymentKey):
			d := Deployment{key: key}
			err = json.Unmarshal(value, &d)
			h.Deployments = append(h.Deployments, d)
		}
		if err != nil {
			return nil, damaged(key, err)
		}
	}
	h.sort()
	return h, nil
}

func damaged(key string, err error) error {
	return errs.Wrap(errs.Corrupt, "deploy", err, "The deployment record %q is damaged. Restore the station from a backup.", key)
}

// sort orders the deployments and sets their RolledBackBy fields.
func (h *history) sort() {
	slices.SortFunc(h.Deployments, func(a, b Deployment) int { return cmp.Compare(b.Number, a.Number) })
	reversedBy := map[uint64]uint64{}
	for i := range h.Deployments {
		d := &h.Deployments[i]
		d.RolledBackBy = reversedBy[d.Number]
		if d.RolledBackBy == 0 { // a rollback that has been rolled back has no effect
			reversedBy[d.RollsBack] = d.Number
		}
	}
}

// find returns the deployment with the given number, or nil.
func (h *history) find(number uint64) *Deployment {
	i := slices.IndexFunc(h.Deployments, func(d Deployment) bool { return d.Number == number })
	if i < 0 {
		return nil
	}
	return &h.Deployments[i]
}

// encode returns the table update that replaces the history stored in old with h. It drops the deployments that exceed the retention
// limits. The update always includes the state record.
func (h *history) encode(old records) records {
	change := records{stateKey: mustMarshal(h.State)}
	for key := range old {
		if strings.HasPrefix(key, deploymentKey) {
			change[key] = nil
		}
	}
	size, reversible := 0, h.reversible()
	var added []json.RawMessage
	for i, d := range h.Deployments {
		value := mustMarshal(d)
		size += len(value)
		_, needed := reversible[d.Number]
		switch {
		case i > 0 && !needed && (size > maxKeptSize || i >= MaxKept):
		case d.key == "":
			added = append(added, value)
		default:
			change[d.key] = value
		}
	}
	for slot := 0; len(added) > 0; slot++ {
		if key := deploymentKey + strconv.Itoa(slot); change[key] == nil {
			change[key], added = added[0], added[1:]
		}
	}
	maps.DeleteFunc(change, func(key string, value json.RawMessage) bool { return key != stateKey && slices.Equal(value, old[key]) })
	return change
}

func journalKeys(all records) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(key string) bool { return !strings.HasPrefix(key, journalKey) })
}

// decodeJournal returns the sources that an unfinished deployment puts into service.
func decodeJournal(all records) (journal []registry.Source, err error) {
	for _, key := range journalKeys(all) {
		s := registry.Source{Object: id.Object(strings.TrimPrefix(key, journalKey))}
		if err := json.Unmarshal(all[key], &s); err != nil {
			return nil, damaged(key, err)
		}
		journal = append(journal, s)
	}
	return journal, nil
}

func mustMarshal(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // all records can be marshaled
	}
	return b
}

// Export returns the deployment records to include in a backup.
func (m *Manager) Export(context.Context) ([]byte, error) {
	h, err := m.history()
	if err != nil {
		return nil, err
	}
	return mustMarshal(h), nil
}

// maxNumber is the highest deployment number allowed in a backup. It is low enough that later numbers can still be represented exactly in
// JSON.
const maxNumber = 1 << 52

// CheckExport returns errs.Invalid if Import would refuse the records.
func (m *Manager) CheckExport(data []byte) error {
	_, err := parseExport(data)
	return err
}

// parseExport decodes and validates the records in a backup. Without validation, an invalid path or number would be stored permanently and
// would break later deployments and pulls.
func parseExport(data []byte) (h history, err error) {
	valid := json.Unmarshal(data, &h) == nil && h.State.Last <= maxNumber
	for object, d := range h.State.Deployed {
		valid = valid && isSourceOf(d.Path, object)
	}
	for _, d := range h.Deployments {
		valid = valid && d.Number <= h.State.Last
		for _, c := range d.Changes {
			valid = valid && isSourceOf(c.Path, c.Object)
		}
	}
	if !valid {
		return history{}, errs.New(errs.Invalid, "bad_backup",
			"The deployment records in the backup are damaged. Use another backup, or restore the objects one at a time.")
	}
	return h, nil
}

// isSourceOf reports whether path is a valid path for the given object or module.
func isSourceOf(path string, object id.Object) bool {
	return scriptpath.IsPathOf(path, object) || scriptpath.IsModule(path) && objectOf(path) == object
}

// Import restores the records that Export returned. renumber maps a version in the backup to its number on this station, or to 0 if
// the version was not restored.
//
// The station's existing deployment records are kept. If there are any, Import adds only those deployments from the backup whose numbers
// are higher than the existing ones, and renumbers the versions in the records that both have. Import is idempotent.
func (m *Manager) Import(ctx context.Context, data []byte, renumber func(object id.Object, version uint64) uint64) error {
	from, err := parseExport(data)
	if err != nil {
		return err
	}
	for _, d := range from.Deployments {
		for i := range d.Changes {
			c := &d.Changes[i]
			c.Before, c.After = renumber(c.Object, c.Before), renumber(c.Object, c.After)
		}
	}
	return m.table.Update(ctx, func(old records) (records, error) {
		h, err := decodeHistory(old)
		if err != nil {
			return nil, err
		}
		for object, owners := range from.State.Owners {
			if _, inService := from.State.Deployed[object]; !inService {
				h.State.Owners[object] = owners
			}
		}
		for object, d := range from.State.Deployed {
			d.Version = renumber(object, d.Version)
			owners := from.State.Owners[object]
			if scriptpath.IsModule(d.Path) && d.Hash == h.State.Deployed[object].Hash {
				owners = union(owners, h.State.Owners[object]...)
			}
			h.State.Deployed[object], h.State.Owners[object] = d, owners
			delete(h.State.Static, object)
		}
		maps.Copy(h.State.Static, from.State.Static)
		for _, d := range from.Deployments {
			if d.Number > h.State.Last {
				h.Deployments = append(h.Deployments, d)
			} else if own := h.find(d.Number); own != nil && own.Time.Equal(d.Time) {
				own.Changes = d.Changes
			}
		}
		h.State.Last = max(h.State.Last, from.State.Last)
		h.sort()
		return h.encode(old), nil
	})
}
