package api

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// accountKeys writes the keys of the login module directly. POST maps each name to a password, "removed" or "released", and GET returns
// that map. Each password also stands for an identity.
const accountKeys = `
local function marker(name) return "login:removed:" .. crypto.sha256(name) end
function setup() end
function POST(request)
  for name, value in pairs(request) do
    local old = state.get("login:user:" .. name)
    if old then state.delete("login:identity:" .. name .. old.password) end
    if value == "removed" or value == "released" then
      state.delete("login:user:" .. name)
      state.set(marker(name), value)
    else
      state.delete(marker(name))
      state.set("login:user:" .. name, { name = name:upper(), password = value })
      state.set("login:identity:" .. name .. value, name:upper())
      state.set("login:pending:" .. value, true, { ttl = 600 })
    end
  end
  state.incr("writes")
end
function GET()
  local all, identities = {}, 0
  for name in ("ada bob cy dee eve fay gus"):gmatch("%a+") do
    local account = state.get("login:user:" .. name)
    all[name] = state.get(marker(name))
    if account then
      assert(not all[name] and state.get("login:identity:" .. name .. account.password) == account.name)
      all[name], identities = account.password, identities + 1
    end
  end
  for _, key in ipairs(state.keys("login:identity:")) do
    if all[state.get(key):lower()] ~= "removed" then identities = identities - 1 end
  end
  assert(identities == 0)
  return all
end`

const (
	savedAccounts  = "ada=stale bob=stale cy=stale fay=removed gus=removed"
	liveAccounts   = "ada=new bob=removed cy=released dee=new eve=removed fay=new gus=released"
	sparedAccounts = "ada=new bob=removed cy=removed dee=new eve=removed fay=new gus=removed"
)

// openAccounts returns a station on which an object has liveAccounts, and a backup in which it has savedAccounts.
func openAccounts(t *testing.T, object string) (s *station, file string) {
	s = open(t, "site.lua", accountKeys, "team.lua", `object.instances = { max = 9, create = "setup" }`+accountKeys)
	s.do("POST", "/api/objects/team:a/create", "")
	s.setAccounts(object, "ada=staler")
	s.setAccounts(object, savedAccounts)
	file = s.do("GET", "/api/backup", "").body
	s.setAccounts(object, liveAccounts)
	return s, file
}

func (s *station) setAccounts(object, accounts string) {
	s.t.Helper()
	s.do("POST", "/objects/"+object+"?"+strings.ReplaceAll(accounts, " ", "&"), "").wantStatus(s.t, 204)
}

func (s *station) wantAccounts(object, accounts string) {
	s.t.Helper()
	got, want := map[string]string{}, map[string]string{}
	for account := range strings.FieldsSeq(accounts) {
		name, value, _ := strings.Cut(account, "=")
		want[name] = value
	}
	body := s.do("GET", "/objects/"+object, "").body
	if json.Unmarshal([]byte(body), &got) != nil || !maps.Equal(got, want) {
		s.t.Fatalf("%s: got %s, want %s", object, body, accounts)
	}
}

// replace restores a backup over existing objects, after checking that the preview has the given warnings.
func (s *station) replace(query, file string, warnings ...string) *apitypes.RestoreResult {
	s.t.Helper()
	preview := fmt.Sprint(s.restore("dry_run=true&"+query, file).Result.Warnings)
	for _, want := range warnings {
		if !strings.Contains(preview, want) {
			s.t.Errorf("got the warnings %s, want %q", preview, want)
		}
	}
	e := s.restore("replace=true&"+query, file)
	if e.Error != nil {
		s.t.Fatalf("restoring: %+v", e.Error)
	}
	s.wantEmptyStage("a restore")
	return e.Result
}

func TestRestoreSparesAccounts(t *testing.T) {
	t.Parallel()
	for query, object := range map[string]string{"": "site", "object=site": "site", "object=team:a": "team:a", "object=team:*": "team:a"} {
		s, file := openAccounts(t, object)
		done := s.replace(query, file, "roles of 1 account in "+object, "skips 2 accounts", "backup lacks: 2 accounts")
		s.wantAccounts(object, sparedAccounts)
		stored := s.do("GET", "/api/backup", "").body
		for _, trace := range []string{"stale", "BOB", "user:bob"} {
			if !strings.Contains(file, trace) || strings.Contains(stored, trace) {
				t.Errorf("%q: want %q in the backup, but not in the restored data", query, trace)
			}
		}
		s.setAccounts(object, "ada=newer")
		s.reverse(done.SavedAs)
		s.wantAccounts(object, "ada=newer bob=removed cy=removed dee=new eve=removed fay=new gus=removed")
		s.setAccounts(object, "dee=removed")
		s.reverse(done.SavedAs)
		s.wantAccounts(object, "ada=newer bob=removed cy=removed dee=removed eve=removed fay=new gus=removed")
	}
}

func TestRestoreAccountsOfOtherOwners(t *testing.T) {
	t.Parallel()
	s, file := openAccounts(t, "team:a")
	s.do("POST", "/api/objects/team:b/create", "")
	s.setAccounts("team:b", liveAccounts)
	s.replace("object=team:a&as=team:b&force=true", file, "takes 3 accounts in team:b")
	s.wantAccounts("team:b", savedAccounts)

	s.do("POST", "/api/objects/team:a/rename?to=team:c", "")
	s.wantAccounts("team:c", liveAccounts)
	s.replace("object=team:a&as=team:c", file) // still the same tenant
	s.wantAccounts("team:c", sparedAccounts)

	s, file = openAccounts(t, "site")
	for range 2 {
		s.replace("object=site&as=copy", file, "takes 3 accounts in copy from the backup")
		s.wantAccounts("copy", savedAccounts)
		s.setAccounts("copy", liveAccounts)
	}
}

func TestRestoreWarnsOfAccountsFromTheBackup(t *testing.T) {
	t.Parallel()
	s, file := openAccounts(t, "team:a")
	open(t).replace("", file, "takes 3 accounts in team:a from the backup")

	s.do("DELETE", "/api/objects/team:a", "").wantStatus(t, 200)
	s.replace("object=team:a", file, "takes 3 accounts in team:a from the backup")
	s.wantAccounts("team:a", savedAccounts)

	s = open(t, "site.lua", accountKeys+` function DELETE() state.delete("login:user:ada") state.delete("login:identity:adastale") end`)
	s.setAccounts("site", "ada=stale")
	file = s.do("GET", "/api/backup", "").body
	s.do("DELETE", "/objects/site", "").wantStatus(t, 204)
	s.replace("", file, "takes 1 account in site from the backup")
	s.wantAccounts("site", "ada=stale")
}

// TestRestoreNamesNewAdmins needs several pages of accounts. Every tenth is an admin.
func TestRestoreNamesNewAdmins(t *testing.T) {
	t.Parallel()
	s := open(t, "site.lua", `
function POST()
  for i = 1000, 3499 do state.set("login:user:u" .. i, { name = "U\27" .. i, role = i % 10 == 0 and "admin" or "member" }) end
end
function GET() return tostring(state.count{ prefix = "login:user:" }) end`)
	file := s.do("GET", "/api/backup", "").body
	s.do("POST", "/objects/site", "").wantStatus(t, 204)
	const counted = `the accounts that the backup lacks: 2500 accounts in site. Admins among them: "U\x1b1000" in site, "U\x1b1010"`
	const last = `"U\x1b1090" in site and 240 more.`
	s.replace("", file, "keeps "+counted, last+" To remove these accounts, pass --accounts.")
	if got := s.do("GET", "/objects/site", "").body; got != "2500" {
		t.Errorf("got %s accounts, want all of them", got)
	}
	s.replace("accounts=true", file, "deletes "+counted, last)
	if got := s.do("GET", "/objects/site", "").body; got != "0" {
		t.Errorf("got %s accounts after --accounts, want none", got)
	}
}

// TestRestoreKeepsLoginKeysOfAnyKind covers the keys that are neither accounts nor markers.
func TestRestoreKeepsLoginKeysOfAnyKind(t *testing.T) {
	t.Parallel()
	s := open(t, "site.lua", `
function POST(request)
  for _, key in ipairs(state.keys("login:")) do state.delete(key) end
  state.set("login:identity:" .. request.age, { removal = "login:removed:someone" })
  state.set("login:other:" .. request.age, true)
  state.set("login:signup:" .. request.age, true, { ttl = 600 })
end
function GET() return table.concat(state.keys("login:"), " ") end`)
	s.do("POST", "/objects/site?age=old", "").wantStatus(t, 204)
	file := s.do("GET", "/api/backup", "").body
	s.do("POST", "/objects/site?age=new", "").wantStatus(t, 204)
	s.replace("", file)
	if got, want := s.do("GET", "/objects/site", "").body, "login:identity:new login:other:new"; got != want {
		t.Errorf("got the keys %q, want %q", got, want)
	}
	stored := s.do("GET", "/api/backup", "").body
	if strings.Contains(stored, "login:signup:old") || strings.Contains(stored, "login:signup:new") {
		t.Error("the expiration time of a dropped key remains")
	}
	s.replace("accounts=true", file)
	got := s.do("GET", "/objects/site", "").body
	if want := "login:identity:new login:identity:old login:other:old login:signup:old"; got != want {
		t.Errorf("got the keys %q after --accounts, want %q", got, want)
	}
}

func TestRestoreNeedsAccounts(t *testing.T) {
	t.Parallel()
	s, file := openAccounts(t, "site")
	s.store.losses = []storage.Loss{{Object: "site", What: "a line is damaged", State: true}}
	s.do("PUT", "/api/restore?replace=true&force=true&discard=true", file).wantError(t, 409, "needs_accounts")
	s.wantAccounts("site", liveAccounts)
	s.replace("accounts=true", file, "takes 3 accounts in site from the backup. Old passwords")
	s.wantAccounts("site", savedAccounts+" eve=removed")

	s = open(t, "site.lua", accountKeys) // the backup is older than all accounts
	file = s.do("GET", "/api/backup", "").body
	s.setAccounts("site", "ada=new")
	s.store.losses = []storage.Loss{{Object: "site", What: "a line is damaged", State: true}}
	s.do("PUT", "/api/restore?replace=true&force=true&discard=true", file).wantError(t, 409, "needs_accounts")
}

// TestRemovalDuringARestore removes an account between the plan and the freeze. The backup is older than all accounts in one case.
func TestRemovalDuringARestore(t *testing.T) {
	t.Parallel()
	for _, saved := range []string{"ada=stale", ""} {
		s := open(t, "site.lua", accountKeys)
		s.setAccounts("site", saved)
		file := s.do("GET", "/api/backup", "").body
		o := backup.RestoreOptions{Replace: true, Progress: func(p backup.Progress) {
			if p.Plan != nil {
				s.setAccounts("site", "ada=removed")
			}
		}}
		_, err := s.parts.Backups.Restore(t.Context(), strings.NewReader(file), o)
		must(t, err)
		s.wantAccounts("site", "ada=removed")
	}
}

// TestAccountsOutlastAFailedImport stops a restore after it has deleted the object, so only the stage has the live accounts.
func TestAccountsOutlastAFailedImport(t *testing.T) {
	t.Parallel()
	for _, object := range []string{"site", "team:a"} {
		s, file := openAccounts(t, object)
		s.store.failsImports.Store(true)
		for range 2 { // the second run takes over the intent of the first
			e := s.restore("replace=true&object="+object, file)
			exists, err := s.parts.Backups.Sources.Inventory.Exists(t.Context(), id.Object(object))
			if e.Error == nil || exists || err != nil {
				t.Fatalf("got %+v and %v, want a failure that leaves %s missing", e, err, object)
			}
		}
		s.restart("")
		s.store.failsImports.Store(false)
		s.replace("object="+object, file, "skips 2 accounts")
		s.wantAccounts(object, sparedAccounts)
	}
}

// TestAccountsInAnotherStage reruns a restore as another station of a Raft cluster, which cannot tell why the object is missing.
func TestAccountsInAnotherStage(t *testing.T) {
	t.Parallel()
	s, file := openAccounts(t, "site")
	s.interrupt(file, backup.RestoreOptions{}, 1)
	s.do("DELETE", "/api/objects/site", "").wantStatus(t, 200)
	s.parts.Backups.Station, s.parts.Backups.RPC = "other", new(rpc.Endpoint)
	s.do("PUT", "/api/restore?replace=true", file).wantError(t, 409, "needs_accounts")
}
