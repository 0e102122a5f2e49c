package sources

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// A restore reproduces an object exactly. It can replace an existing object, accepts a script that does not load, and pins the object to
// the module versions that it was using. Size limits do not apply, because a live object can exceed them too. Package backup coordinates
// restores.

// VerifyArchive checks the format and the checksums of an export. It returns errs.Invalid or errs.Corrupt.
func VerifyArchive(r io.Reader) error {
	return readArchive(r, &versionSink{})
}

// ReadVersions is like VerifyArchive, but also returns the versions, oldest first.
func ReadVersions(r io.Reader) ([]storage.Version, error) {
	sink := &versionSink{collect: true}
	err := readArchive(r, sink)
	return sink.versions, err
}

func readArchive(r io.Reader, to archive.Sink) error {
	_, rest, err := readModules(r)
	if err != nil {
		return err
	}
	return archive.Read(rest, to)
}

// versionSink is an archive.Sink that optionally collects the versions and discards everything else.
type versionSink struct {
	collect  bool
	versions []storage.Version
}

func (*versionSink) Begin(archive.Header) error      { return nil }
func (*versionSink) State(storage.StateChange) error { return nil }
func (*versionSink) Entry(storage.Entry) error       { return nil }

func (s *versionSink) Version(v storage.Version) error {
	if s.collect {
		s.versions = append(s.versions, v)
	}
	return nil
}

func (*versionSink) File(_ storage.File, content io.Reader) error {
	_, err := io.Copy(io.Discard, content) // the content is verified only when read to the end
	return err
}

// Inspection describes an export that this station can restore.
type Inspection struct {
	First, Head uint64               // numbers of the oldest and the newest version
	Uses        map[storage.Use]bool // module versions that any version uses
	Modules     []PinnedModule       // modules that the newest version runs with
	Hosts       []string             // host names that the newest version declares
	Padding     int64                // bytes that round each file and version up to whole disk blocks
	Script      *Script              // the newest version, linked with Modules; nil for an instance
	Messages    bool                 // the object has sent or applied messages, or its code can send them
	Remnant     bool                 // the export is that of a deleted instance
	Index       bool                 // the export is that of a script with instances
	Record      instance.Record      // zero unless the export is that of an existing instance
	Retired     string               // for the remnant of a retired name, the deleted tenant's life
	Receivers   []id.Object          // the other objects for which there are undelivered messages
}

const diskBlock = 4 << 10 // on most file systems

// PinnedModule is the version of a module that an exported object runs with.
type PinnedModule struct {
	storage.Use
	Path string
	Text []byte
}

// inspector is a validator that also fills in an Inspection.
type inspector struct {
	*validator
	Inspection
}

// Inspect checks that Restore would accept an export, without changing anything. boot is the boot number of this station's storage. Inspect
// returns errs.Invalid or errs.Corrupt for a malformed export.
func (a *Archives) Inspect(object id.Object, boot uint64, r io.Reader) (Inspection, error) {
	modules, rest, err := readModules(r)
	if err != nil {
		return Inspection{}, err
	}
	i := &inspector{validator: &validator{o: a.m, object: object, boot: boot, modules: modules}}
	i.Uses = map[storage.Use]bool{}
	if err := archive.Read(rest, i); err != nil {
		return Inspection{}, err
	}
	i.Remnant = object.IsInstance() && i.recorded == nil
	return i.Inspection, i.finish()
}

func (i *inspector) State(c storage.StateChange) error {
	i.Messages = i.Messages || keyspace.IsOutbox(c.Key) || keyspace.IsReceipt(c.Key)
	switch receiver, queued := strings.CutPrefix(c.Key, keyspace.QueueLength); {
	case c.Deleted:
	case queued && receiver != string(messages.Self):
		i.Receivers = append(i.Receivers, id.Object(receiver))
	case c.Key == keyspace.Instance:
		i.Record = instance.Parse(c.Value)
	case c.Key == keyspace.Retired:
		i.Retired = instance.ParseRetirement(c.Value).Life
	case c.Key == keyspace.InstancesVisited:
		i.Index = true
	}
	return i.validator.State(c)
}

func (i *inspector) File(f storage.File, content io.Reader) error {
	i.Padding += -f.Size & (diskBlock - 1)
	return i.validator.File(f, content)
}

func (i *inspector) Version(v storage.Version) error {
	if i.First == 0 {
		i.First = v.Number
	}
	i.Head = v.Number
	i.Padding += -int64(len(v.Text)) & (diskBlock - 1)
	for _, u := range v.Uses {
		if !IsModule(u.Module) {
			return badArchive("Version %d uses %q, which is not a module.", v.Number, u.Module)
		}
		i.Uses[u] = true
	}
	if v.Number == i.header.Head {
		i.inspectHead(v)
	}
	return i.validator.Version(v)
}

func (i *inspector) inspectHead(v storage.Version) {
	i.o.linking.RLock()
	script := i.o.script(usualLocation(i.object).path, v.Text)
	i.o.linking.RUnlock()
	i.Script, script.modules = script, luahost.Modules{}
	i.Messages = i.Messages || sendsMessages(v.Text)
	for _, m := range i.modules {
		i.Messages = i.Messages || sendsMessages(m.text)
		n := slices.IndexFunc(v.Uses, func(u storage.Use) bool { return u.Module == m.object })
		if n >= 0 {
			i.Modules = append(i.Modules, PinnedModule{Use: v.Uses[n], Path: m.path, Text: m.text})
			script.modules[m.module] = luahost.CompileModule(m.module, m.text)
		}
	}
	if vm, err := script.Load(nil); err == nil { // a script that does not load has no host names, but its data is still restored
		defer vm.Close()
		i.Hosts, _ = vm.Hosts()
	}
}

func sendsMessages(source []byte) bool { return bytes.Contains(source, []byte("objects.send")) }

// UsesMessages reports whether an object has applied messages, or its script can send them.
func (a *Archives) UsesMessages(ctx context.Context, object id.Object) (bool, error) {
	if s, err := a.m.Lookup(object.Script()); err == nil && sendsMessages(s.Text) {
		return true, nil
	}
	read := a.m.Store.State
	if object.IsInstance() {
		read = a.m.Kernel.Directory.State
	}
	receipts, err := read(ctx, storage.StateQuery{Object: object, Prefix: keyspace.Receipt, Limit: 1})
	return len(receipts.Items) > 0, err
}

// ModuleNumbers maps the version numbers of modules in a backup to their numbers on this station.
type ModuleNumbers map[id.Object]map[uint64]uint64

// translate replaces the backup's module version numbers in uses with this station's, where the version was restored.
func (n ModuleNumbers) translate(uses []storage.Use) {
	for i, u := range uses {
		uses[i].Version, uses[i].Skips = cmp.Or(n[u.Module][u.Version], u.Version), 0
	}
}

// Restoration describes how to restore an object.
type Restoration struct {
	Object       id.Object
	Path         string // of the script, relative to the scripts folder
	Head         uint64 // see Inspection
	Removed      bool   // the object stays out of service
	Replace      bool   // an existing object is deleted first
	WithoutHosts bool   // the object does not serve the host names that its script declares
	Modules      ModuleNumbers
	Renumbered   uint64 // for an instance, what the restore has added to its script's version numbers
	Foreign      bool   // for an instance, the export's version numbers are those of another script
}

// Restore atomically creates an object from an export that Inspect has accepted. The caller must first store the object's modules with
// RestoreModule. The object is durable, and in service unless how.Removed is set, when Restore returns. An error from r is returned
// unchanged, and ctx need not have a deadline. After errs.Unknown, the object might or might not have been created. If how.Replace is set,
// the existing object may have been deleted even if Restore fails.
func (a *Archives) Restore(ctx context.Context, to Importer, how Restoration, r io.Reader) (done Imported, err error) {
	if a.m.Homes == nil || !a.m.Shared && !how.Object.IsInstance() { // on Raft, an import makes this station the home
		return a.importHere(ctx, to, how, r)
	}
	err = a.routedImport(ctx, how.Object, how, r, func(result Imported) { done = result })
	return done, err
}

// RestoreModule adds a module's versions from a backup to this station, skipping any whose text is already stored. It returns the number
// that each version has on this station. If serve is set, the last version becomes the module's current text; otherwise, the current text
// is left unchanged. Objects keep running their current module code, even after an error or a crash: they are held if the text changes.
func (a *Archives) RestoreModule(ctx context.Context, path string, versions []storage.Version, serve bool) (map[uint64]uint64, error) {
	if err := a.syncRegistry(ctx); err != nil {
		return nil, err
	}
	at := locationOf("", path)
	at.object = luahost.ModuleID(at.module)
	numbers, head, err := a.restoreModule(ctx, at, versions, serve)
	for began := time.Now(); mustWait(err) && time.Since(began) < aloneTime && timeutil.Sleep(ctx, followPause); {
		numbers, head, err = a.restoreModule(ctx, at, versions, serve)
	}
	if err == nil && head > 0 {
		a.m.await(ctx, at.object, head)
	}
	return numbers, err
}

// syncRegistry waits until this station's copy of the registry, if any, has all committed changes.
func (a *Archives) syncRegistry(ctx context.Context) error {
	if a.m.Registry == nil {
		return nil
	}
	return a.m.Registry.Sync(ctx)
}

// restoreModule implements RestoreModule. head is the version that is now in service, or 0 if there is none.
func (a *Archives) restoreModule(
	ctx context.Context, at location, versions []storage.Version, serve bool,
) (numbers map[uint64]uint64, head uint64, err error) {
	defer a.m.lock(at)()
	was, _ := a.m.Lookup(at.object)
	switch {
	case a.m.frozen.Load() != nil:
		return nil, 0, errFrozen
	case was.Version > 0 && a.m.Behind(at.object):
		return nil, 0, errBehind
	case was.Path != "":
		at = locationOf(at.object, was.Path)
	}
	info, err := a.m.newest(ctx, at.object)
	if err != nil {
		return nil, 0, err
	}
	numbers, missing, err := a.matchVersions(ctx, at.object, versions)
	if err != nil {
		return nil, 0, err
	}
	c := &moduleChange{o: a.m, at: at, was: was, head: info.Head, missing: missing}
	last := versions[len(versions)-1]
	switch n := len(missing); {
	case serve && n > 0 && missing[n-1].Number == last.Number:
		c.missing, c.current = missing[:n-1], &last
	case serve && (was.Version == 0 || was.Hash != last.Hash):
		c.current = &storage.Version{Author: "station", Message: "Restored from a backup", Hash: last.Hash, Text: last.Text}
	case n > 0 && was.Version > 0:
		c.current = &storage.Version{Author: "station", Message: "Kept during a restore", Hash: was.Hash, Text: was.Text}
	}
	if err := c.apply(ctx, numbers); err != nil {
		return nil, 0, err
	}
	now, _ := a.m.Lookup(at.object)
	if now.Version > 0 && now.Hash == last.Hash {
		numbers[last.Number] = now.Version
	}
	return numbers, now.Version, nil
}

// matchVersions returns the local numbers of the versions whose text a module already has, and the remaining versions.
func (a *Archives) matchVersions(
	ctx context.Context, module id.Object, versions []storage.Version,
) (numbers map[uint64]uint64, missing []storage.Version, err error) {
	hashes, byHash := map[uint64]string{}, map[string]uint64{}
	err = model.EachVersion(ctx, a.m.Store, module, func(v *storage.Version) bool {
		if _, err := a.m.Store.Version(ctx, module, v.Number); !errs.Is(err, errs.Corrupt) { // a lost text is restored as a new version
			hashes[v.Number], byHash[v.Hash] = v.Hash, v.Number
		}
		return false
	})
	if err != nil {
		return nil, nil, err
	}
	numbers = map[uint64]uint64{}
	for _, v := range versions {
		switch {
		case hashes[v.Number] == v.Hash:
			numbers[v.Number] = v.Number
		case byHash[v.Hash] > 0:
			numbers[v.Number] = byHash[v.Hash]
		default:
			missing = append(missing, v)
		}
	}
	return numbers, missing, nil
}
