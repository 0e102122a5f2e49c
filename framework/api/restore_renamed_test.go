package api

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// openTenants returns a station with the tenants team:a and team:c, and a backup of it. team:a and its mounted instance have savedAccounts
// in the backup and liveAccounts since. team:c has one account, which has changed.
func openTenants(t *testing.T) (s *station, file string) {
	s = open(t, "team.lua", `object.instances, object.mounts = { max = 9, create = "setup" }, { ["/rooms"] = "room" }`+accountKeys,
		"room.lua", `object.instances = { max = 9 }`+accountKeys)
	s.do("POST", "/api/objects/team:a/create", "")
	s.do("POST", "/api/objects/team:c/create", "")
	s.setAccounts("team:a", savedAccounts)
	s.setAccounts("room:team.a.x", savedAccounts)
	s.setAccounts("team:c", "ada=stale")
	file = s.do("GET", "/api/backup", "").body
	s.setAccounts("team:a", liveAccounts)
	s.setAccounts("room:team.a.x", liveAccounts)
	s.setAccounts("team:c", "ada=other")
	return s, file
}

// renameTenants applies steps such as "a>b", which renames team:a, and "-a", which releases that name.
func (s *station) renameTenants(steps string) {
	s.t.Helper()
	for step := range strings.FieldsSeq(steps) {
		if from, to, renames := strings.Cut(step, ">"); renames {
			if e := s.do("POST", "/api/objects/team:"+from+"/rename?to=team:"+to, "").lastEvent(s.t); e.Error != nil {
				s.t.Fatalf("%s: %+v", step, e.Error)
			}
		} else {
			s.do("DELETE", "/api/objects/team:"+step[1:]+"?release=true", "").wantStatus(s.t, 200)
		}
	}
}

func (s *station) wantSparedTenants() {
	s.t.Helper()
	s.wantAccounts("team:a", sparedAccounts)
	s.wantAccounts("room:team.a.x", sparedAccounts)
	s.wantAccounts("team:c", "ada=other")
}

func TestRestoreFindsAccountsAcrossRenames(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, renames, query, now string }{
		{"whole", "a>b", "", "team:b"},
		{"wildcard", "a>b", "object=team:*", "team:b"},
		{"one tenant", "a>b", "object=team:a", "team:b"},
		{"chain with released names", "a>b b>d -a -b", "object=team:a", "team:d"},
		{"old name taken by a later item", "a>b -a c>a", "force=true", "team:b"},
		{"new name is that of a later item", "c>d -c a>c", "force=true", "team:c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s, file := openTenants(t)
			s.renameTenants(c.renames)
			s.replace(c.query, file, "team:a (now "+c.now+")", "skips 4 accounts", "keeps the accounts that the backup lacks: 4 accounts")
			s.wantSparedTenants()
		})
	}
}

func TestRestoreReplacesAccountsAcrossARename(t *testing.T) {
	t.Parallel()
	s, file := openTenants(t)
	s.renameTenants("a>b")
	s.replace("object=team:a&as=team:copy", file, "takes 6 accounts")
	s.wantAccounts("team:copy", savedAccounts)
	s.replace("accounts=true", file, "takes 7 accounts", "deletes the accounts that the backup lacks: 4 accounts")
	s.wantAccounts("team:a", savedAccounts+" eve=removed")
}

// TestReversalKeepsAccountsAcrossARename restores a backup in which the old name, which holds the accounts, is a remnant and comes first.
func TestReversalKeepsAccountsAcrossARename(t *testing.T) {
	t.Parallel()
	s, file := openTenants(t)
	s.renameTenants("a>b")
	done := s.replace("", file)
	s.setAccounts("team:a", "ada=newer dee=removed")
	s.setAccounts("room:team.a.x", "ada=newer dee=removed")
	s.reverse(done.SavedAs)
	for _, object := range []string{"team:b", "room:team.b.x"} {
		s.wantAccounts(object, "ada=newer bob=removed cy=removed dee=removed eve=removed fay=new gus=removed")
	}
}

// TestAccountsOutlastAnInterruptedRestoreAcrossRenames stops after each object, and runs the restore again after a restart.
func TestAccountsOutlastAnInterruptedRestoreAcrossRenames(t *testing.T) {
	t.Parallel()
	for after := 1; after <= 6; after++ { // of 2 scripts, 3 instances and 2 deletions
		s, file := openTenants(t)
		s.renameTenants("a>b -a c>a")
		s.interrupt(file, backup.RestoreOptions{Force: true}, after)
		s.restart("")
		s.replace("force=true", file)
		s.wantSparedTenants()
	}
}

// TestRestoreMergesAccountsOfBothNames changes accounts while a tenant exists under its old and its new name.
func TestRestoreMergesAccountsOfBothNames(t *testing.T) {
	t.Parallel()
	s, file := openTenants(t)
	s.renameTenants("a>b")
	s.replace("object=team:a", file)
	s.wantAccounts("team:b", liveAccounts)
	s.setAccounts("team:b", "ada=removed dee=removed")
	s.setAccounts("team:a", "fay=removed")
	s.replace("", file)
	s.wantAccounts("team:a", "ada=removed bob=removed cy=removed dee=removed eve=removed fay=removed gus=removed")
}

func TestRestoreRefusesSwappedNames(t *testing.T) {
	t.Parallel()
	s, file := openTenants(t)
	s.renameTenants("a>b -a c>a -c b>c")
	s.do("PUT", "/api/restore?replace=true&force=true", file).wantError(t, 409, "other_instance")
	s.wantAccounts("team:c", liveAccounts)
	s.renameTenants("a>d") // as the error advises
	s.replace("force=true", file)
	s.wantSparedTenants()
}

func TestRestoreNeedsTheRenamedTenant(t *testing.T) {
	t.Parallel()
	s, file := openTenants(t)
	s.renameTenants("a>b -a")
	const restore = "/api/restore?replace=true&discard=true&object=team:a"

	s.store.losses = []storage.Loss{{Object: "team:b", What: "a line is damaged", State: true}}
	s.do("PUT", restore, file).wantError(t, 409, "needs_accounts")
	s.store.losses = nil

	s.store.stateErrors.Store(id.Object("team:b"), errs.New(errs.Unavailable, "", "The database is not responding."))
	s.do("PUT", restore, file).wantStatus(t, 503)

	s.store.stateErrors.Store(id.Object("team:b"), errs.New(errs.Corrupt, "", "The state is damaged."))
	s.do("PUT", restore, file).wantError(t, 409, "needs_accounts")
	s.replace("object=team:a&accounts=true", file, "takes 6 accounts")
	s.wantAccounts("team:a", savedAccounts)
}

// TestRestoreFreezesTheNewName checks that the accounts cannot change while the restore reads them, even if that tenant stays.
func TestRestoreFreezesTheNewName(t *testing.T) {
	t.Parallel()
	s, file := openTenants(t)
	s.renameTenants("a>b")
	var during response
	o := backup.RestoreOptions{Only: "team:a", Progress: func(p backup.Progress) {
		if p.Saving && p.Done == 1 {
			during = s.do("POST", "/objects/team:b?ada=removed", "")
		}
	}}
	_, err := s.parts.Backups.Restore(t.Context(), strings.NewReader(file), o)
	must(t, err)
	during.wantError(t, 503, "restoring")
}
