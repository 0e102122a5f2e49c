package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const needsAccounts = "needs_accounts"

// liveAccounts returns the current accounts of the object that an item is a backup of, or none if the item becomes a
// copy. If they cannot all be read, it fails, unless only removed names are at stake and the data is damaged or may
// be discarded.
func (r *restore) liveAccounts(ctx context.Context, item Item, p *RestoredObject) (archives.Accounts, error) {
	e := r.exportOf(item.ID)
	isCopiedObject := p.ID != item.ID && e.Record.Life == ""
	if r.Rename || p.Deleted || isCopiedObject {
		return archives.Accounts{}, nil
	}
	a := archives.Accounts{Live: archives.Keys{}, Replace: r.Accounts, Reversal: r.backup.Replaced}
	holders, err := r.readAccounts(ctx, item, p, &a)
	hasAccounts := len(e.Accounts) > 0 || len(r.newNamesOf(item)) > 0 || len(a.Users()) > 0
	if r.Accounts || !hasAccounts {
		if r.Discard || errs.Is(err, errs.Corrupt) { // damaged data must not block its own repair
			return a, nil
		}
		return a, err
	}
	if err == nil && len(holders) == 0 {
		err = r.checkGone(item, p)
	}
	if err == nil {
		err = r.checkNoLosses(ctx, holders)
	}
	if err != nil {
		return a, errs.New(errs.Conflict, needsAccounts, "The current accounts of %q cannot be read. %s "+
			"Pass --accounts to restore those of the backup, with their old credentials.", p.ID, errs.From(err).Text())
	}
	return a, nil
}

// readAccounts adds an item's live login keys to a: those under its new names, those that an interrupted replacement
// has staged, and those of the object that it replaces. It returns the objects that hold them. After an error, a has
// the keys that were read.
func (r *restore) readAccounts(
	ctx context.Context, item Item, p *RestoredObject, a *archives.Accounts,
) (holders []id.Object, err error) {
	isOwn := func(keys archives.Keys) bool {
		owner, found := keys[keyspace.Instance]
		return !found || instance.Parse(owner.Value).Life == r.exportOf(item.ID).Record.Life
	}
	for _, name := range r.newNamesOf(item) {
		keys, err := r.readLoginKeys(ctx, name)
		isGone := len(keys) == 0 || !isOwn(keys)
		if err == nil && isGone {
			return nil, errs.New(errs.Conflict, "", "%q was deleted or renamed during the restore.", name)
		}
		a.Add(keys)
		if err != nil {
			return nil, err
		}
		holders = append(holders, name)
	}
	if in := r.pendingIntent(); in.Object == p.ID && in.Accounts.Size > 0 {
		var staged archives.Accounts
		if err := r.readStagedAccounts(ctx, in.Accounts, &staged); err != nil {
			return nil, err
		}
		if isOwn(staged.Live) {
			a.Add(staged.Live)
		}
	}
	if !p.Replaced {
		return holders, nil
	}
	keys, err := r.readLoginKeys(ctx, p.ID)
	if isOwn(keys) {
		a.Add(keys)
		holders = append(holders, p.ID)
	}
	return holders, err
}

// readLoginKeys reads an object's login keys at its home. If there are any, it adds their expiration times, and
// keyspace.Instance, which identifies their owner. After an error, it returns the keys that it has read.
func (r *restore) readLoginKeys(ctx context.Context, object id.Object) (archives.Keys, error) {
	keys := archives.Keys{}
	for _, prefix := range []string{archives.LoginPrefix, keyspace.Expiry + archives.LoginPrefix, keyspace.Instance} {
		q := storage.StateQuery{Object: object, Prefix: prefix, Limit: storage.MaxPage}
		for more := true; more; more = q.After != "" {
			page, err := r.Sources.Kernel.Directory.State(ctx, q)
			if err != nil {
				return keys, err
			}
			for _, c := range page.Items {
				keys[c.Key] = c
			}
			q.After = page.Next
		}
		if len(keys) == 0 {
			break
		}
	}
	return keys, nil
}

// checkGone returns an error if an item may have live accounts although no object was found to hold them.
func (r *restore) checkGone(item Item, p *RestoredObject) error {
	damaged := r.newNames.damaged[p.ID.Script()]
	if damaged != "" && p.ID == item.ID && p.ID.IsInstance() {
		return errs.New(errs.Conflict, "", "The damaged instance %q may have them.", damaged)
	}
	isRaft := r.RPC != nil && r.Homes == nil // its stations share no stage
	for _, t := range r.tasks() {
		if isRaft && t.Station != r.Station && t.Scope.has(instance.Selector(p.ID)) {
			return errs.New(errs.Conflict, "",
				"Station %q may have been replacing the object, so run the restore there.", t.Station)
		}
	}
	return nil
}

// checkNoLosses returns an error if storage may have lost some of the objects' keys.
func (r *restore) checkNoLosses(ctx context.Context, objects []id.Object) error {
	for _, object := range objects {
		losses, err := r.lossesOf(ctx, r.homeOf(object))
		if err != nil {
			return err
		}
		affects := func(l storage.Loss) bool {
			mayConcern := l.Object == object || l.Object == ""
			return l.State && mayConcern
		}
		truncated := len(losses) >= storage.MaxPage
		if truncated || slices.ContainsFunc(losses, affects) {
			return errs.New(errs.Conflict, "", "Storage has lost state.")
		}
	}
	return nil
}

// stageAccounts stores the live accounts of a frozen object in a stage of their own, because they must outlast its deletion and a crash.
func (r *restore) stageAccounts(ctx context.Context, item Item, p *RestoredObject, s *stage) (span, error) {
	a, err := r.liveAccounts(ctx, item, p)
	if err != nil || len(a.Live) == 0 {
		return span{}, err
	}
	if err := json.NewEncoder(s).Encode(a); err != nil {
		return span{}, err
	}
	return span{Run: s.run, Size: s.size}, s.flush()
}

func (m *Manager) readStagedAccounts(ctx context.Context, at span, a *archives.Accounts) error {
	staged := m.openStaged(ctx, at, nil)
	defer staged.Close() //nolint:errcheck // read-only
	return json.NewDecoder(staged).Decode(a)
}

// accountReport collects what a restore does to accounts. Each list of objects has one entry per account.
type accountReport struct {
	kept      []id.Object // in the backup and live
	newer     []id.Object // only live
	displaced []id.Object // live, with the name of another account in the backup
	removed   []id.Object // in the backup, and removed since
	restored  []id.Object // taken from the backup
	moved     []id.Object // moved by "station rename"

	admins  []string // the admins among newer
	renamed []string // the instances whose accounts were found under a new name
}

// warnOfAccounts adds warnings that say what happens to the accounts of the restored objects.
func (r *restore) warnOfAccounts(ctx context.Context) error {
	var report accountReport
	for i, item := range r.items {
		p := &r.plan.Objects[i]
		saved := r.exportOf(item.ID).Accounts
		if r.Rename {
			report.moved = append(report.moved, slices.Repeat([]id.Object{p.ID}, len(saved))...)
			continue
		}
		a, err := r.liveAccounts(ctx, item, p)
		if err != nil && errs.From(err).Code == needsAccounts { // saving the object reports any other cause
			return err
		}
		report.add(p.ID, saved, &a)
		for _, name := range r.newNamesOf(item) {
			report.renamed = append(report.renamed, fmt.Sprintf("%s (now %s)", p.ID, name))
		}
	}
	r.plan.Warnings = append(r.plan.Warnings, report.warnings(r.Accounts)...)
	return nil
}

// add counts an object's accounts, given those in the backup and the live ones.
func (r *accountReport) add(object id.Object, saved map[string]archives.SavedAccount, a *archives.Accounts) {
	for key, account := range saved {
		switch {
		case !a.Replace && a.Removed(key, account.Written):
			r.removed = append(r.removed, object)
		case !a.Replace && a.Keeps(key, account.ID):
			r.kept = append(r.kept, object)
		default:
			r.restored = append(r.restored, object)
		}
	}
	for _, key := range a.Users() {
		account, found := saved[key]
		if found {
			if !a.Keeps(key, account.ID) {
				r.displaced = append(r.displaced, object)
			}
			continue
		}
		r.newer = append(r.newer, object)
		if name, isAdmin := a.Admin(key); isAdmin {
			r.admins = append(r.admins, fmt.Sprintf("%q in %s", name, object)) // quoted, because a visitor chose it
		}
	}
}

// warnings returns the report as sentences. replace is RestoreOptions.Accounts.
func (r *accountReport) warnings(replace bool) (all []string) {
	warn := func(objects []id.Object, format string, more ...any) {
		if len(objects) > 0 {
			accounts := textutil.Count(len(objects), "account") + " in " + textutil.Some(slices.Compact(objects))
			all = append(all, fmt.Sprintf(format, append([]any{accounts}, more...)...))
		}
	}
	if len(r.renamed) > 0 {
		all = append(all, "This restore reads the current accounts of renamed instances under their new names: "+
			textutil.Some(r.renamed)+". Sessions and API keys work only on the host where they began.")
	}
	admins := "Admins among them: " + cmp.Or(textutil.Some(r.admins), "none") + "."
	warn(r.kept, "This restore keeps the current credentials and roles of %s. "+
		"To take the backup's instead, pass --accounts.")
	if replace {
		warn(r.newer, "This restore deletes the accounts that the backup lacks: %s. %s", admins)
	} else {
		warn(r.newer, "This restore keeps the accounts that the backup lacks: %s. %s "+
			"To remove these accounts, pass --accounts.", admins)
	}
	warn(r.displaced, "This restore deletes %s, because the backup has other accounts with the same names.")
	warn(r.removed, "Removed names stay removed, so this restore skips %s.")
	warn(r.restored, "This restore takes %s from the backup. "+
		"Old passwords, sessions and API keys work again, even those of removed users.")
	warn(r.moved, "Sessions and API keys do not carry over to a new host name. This affects %s.")
	return all
}
