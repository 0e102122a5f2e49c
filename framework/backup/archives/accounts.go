package archives

import (
	"archive/tar"
	"bytes"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/services/revert"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// The keys of the bundled login module.
const (
	LoginPrefix    = revert.Accounts
	UserPrefix     = LoginPrefix + "user:"     // + folded name: the whole account
	removedPrefix  = LoginPrefix + "removed:"  // + hash of the folded name: removed, or "released"
	identityPrefix = LoginPrefix + "identity:" // + hash of a provider's identity: the account's name, or its removal
	removed        = `"removed"`
)

// Keys is a part of an object's state, by key.
type Keys map[string]storage.StateChange

// Accounts holds the current keys of the login module in an object that is being restored.
type Accounts struct {
	Live     Keys
	Replace  bool // the export's accounts replace the live ones, so only the other removed names are kept
	Reversal bool // the export can have accounts that are newer than a removal, which a restore has brought back since
}

// SavedAccount describes an account in an export.
type SavedAccount struct {
	ID      string
	Written hlc.Time
}

// Add adds live keys. If an instance exists under two names, the newer value of each key counts.
func (a *Accounts) Add(keys Keys) {
	for key, c := range keys {
		if c.Stamp.Time >= a.Live[key].Stamp.Time {
			a.Live[key] = c
		}
	}
}

// has reports whether an account is live, and has not been removed under another name of the instance.
func (a *Accounts) has(user string) bool {
	live, found := a.Live[user]
	return found && !a.Removed(user, live.Stamp.Time)
}

// Users returns the sorted keys of the live accounts.
func (a *Accounts) Users() (users []string) {
	for key := range a.Live {
		if strings.HasPrefix(key, UserPrefix) && a.has(key) {
			users = append(users, key)
		}
	}
	slices.Sort(users)
	return users
}

// Admin returns the name of the live account with the given key, and reports whether it has the role "admin".
func (a *Accounts) Admin(user string) (name string, isAdmin bool) {
	fields := gjson.GetManyBytes(a.Live[user].Value, "name", "role")
	return fields[0].String(), fields[1].String() == "admin"
}

// Keeps reports whether the live object has an export's account, given its key and ID. Another user may have taken the name while the
// account was missing, and then has another ID. Accounts from earlier versions and accounts that reuse a released name have none.
func (a *Accounts) Keeps(user, savedID string) bool {
	liveID := fieldOf(a.Live[user], "id")
	isSame := liveID == "" || liveID == savedID
	return isSame && a.has(user)
}

func markerOf(user string) string {
	return removedPrefix + storage.Hash([]byte(user[len(UserPrefix):]))
}

// Removed reports whether an account stays removed. user is its key in the export, and written is the time of that record.
func (a *Accounts) Removed(user string, written hlc.Time) bool {
	at := a.Live[markerOf(user)].Stamp.Time
	return at > a.Live[user].Stamp.Time && (at > written || !a.Reversal)
}

// Merge returns the export in r with the live accounts. The caller must close the result.
func (a *Accounts) Merge(r *io.PipeReader) io.ReadCloser {
	w := &rewriter{}
	return w.rewrite(r, func(h *tar.Header, content io.Reader) error {
		switch h.Name {
		case statePart:
			return a.copyState(w, content)
		case endPart:
			return w.copyCounts(h.Name, content)
		}
		return w.copyUnchanged(h, content)
	})
}

func (a *Accounts) copyState(w *rewriter, content io.Reader) error {
	lines, err := readLines(content)
	if err != nil {
		return err
	}
	state, cols := Keys{}, make([][]byte, text.StateColumns)
	for _, line := range lines[min(1, len(lines)):] {
		how := text.Split(bytes.TrimSuffix(line, []byte("\n")), cols)
		c, ok := text.ParseChange(cols, how)
		if !ok || how == text.Damaged {
			return badArchive("The temporary copy of the backup is damaged.")
		}
		state[c.Key] = c
	}
	a.keepRemovals(state)
	if a.Replace {
		a.keepRemovedIdentities(state)
	} else {
		a.keepRecords(state)
		eraseHistory(state)
	}
	merged := [][]byte{[]byte(text.StateHeader)}
	for _, key := range slices.Sorted(maps.Keys(state)) {
		merged = append(merged, text.Seal(text.AppendChange(nil, new(state[key])), 0))
	}
	w.added = int64(len(merged) - len(lines))
	return w.writePart(statePart, merged)
}

// keepRemovals adds the live markers to an export's state. If a name then has both an account and a marker, it deletes one of them.
// A released name whose data returns counts as removed again.
func (a *Accounts) keepRemovals(state Keys) {
	for key, c := range a.Live {
		if strings.HasPrefix(key, removedPrefix) && (string(c.Value) == removed || string(state[key].Value) != removed) {
			state[key] = c
		}
	}
	for key, c := range state {
		if c.Deleted || !strings.HasPrefix(key, UserPrefix) {
			continue
		}
		marker := markerOf(key)
		delete(state, marker)
		if !a.Replace && a.Removed(key, c.Stamp.Time) {
			delete(state, key)
			state[marker] = storage.StateChange{Key: marker, Value: []byte(removed), Stamp: a.Live[marker].Stamp}
		}
	}
}

// keepRemovedIdentities adds the live identities of removed accounts to an export's state, unless it uses them.
func (a *Accounts) keepRemovedIdentities(state Keys) {
	for key, c := range a.Live {
		isUsed := len(state[key].Value) > 0
		if strings.HasPrefix(key, identityPrefix) && fieldOf(c, "removal") != "" && !isUsed {
			state[key] = c
		}
	}
}

// keepRecords replaces the login keys in an export's state with the live ones, except for the markers, which
// keepRemovals has merged. An export's account stays, with its identities, unless the live object has that account.
// Keys that expire, such as pending logins, are dropped from both.
func (a *Accounts) keepRecords(state Keys) {
	restored := map[string]bool{} // the names of the export's accounts that stay
	for key, c := range state {
		if !c.Deleted && strings.HasPrefix(key, UserPrefix) && !a.Keeps(key, fieldOf(c, "id")) {
			restored[fieldOf(c, "name")] = true
		}
	}
	maps.DeleteFunc(state, func(key string, c storage.StateChange) bool {
		switch {
		case strings.HasPrefix(key, UserPrefix):
			return c.Deleted || a.Keeps(key, fieldOf(c, "id"))
		case strings.HasPrefix(key, identityPrefix):
			return !restored[string(c.Value)]
		case strings.HasPrefix(key, removedPrefix):
			return false
		}
		return strings.HasPrefix(strings.TrimPrefix(key, keyspace.Expiry), LoginPrefix)
	})
	for _, key := range a.Users() {
		if _, displaced := state[key]; !displaced {
			state[key] = a.Live[key]
			delete(state, markerOf(key))
		}
	}
	for key, c := range a.Live {
		_, expires := a.Live[keyspace.Expiry+key]
		isMerged := strings.HasPrefix(key, UserPrefix) || strings.HasPrefix(key, removedPrefix)
		if strings.HasPrefix(key, LoginPrefix) && !isMerged && !expires {
			state[key] = c
		}
	}
}

// eraseHistory drops the history of the login keys in an export's state, which has old credentials and removed names.
func eraseHistory(state Keys) {
	for row, c := range state {
		if key, note := history.ErasureOf(c); strings.HasPrefix(key, LoginPrefix) {
			delete(state, row)
			state[note.Key] = note
		}
	}
}

// fieldOf returns a field of a record as JSON, or "".
func fieldOf(record storage.StateChange, name string) string {
	return gjson.GetBytes(record.Value, name).Raw
}
