//go:build slow || soak

package httpapi_test

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// restoreAcrossRename is the repair in TestLoginWays whose site is a tenant, because only instances can be renamed.
const restoreAcrossRename = "restore across a rename"

// launchForRepair is like launchAccounts, but the site is the tenant club:ada if the repair needs one.
func launchForRepair(t *testing.T, repair string, env ...string) (*stationtest.Station, string) {
	t.Helper()
	if repair != restoreAcrossRename {
		return launchAccounts(t, env...)
	}
	tenant := strings.Replace(accountsScript, `client_id =`, `relay = "https://club.example", client_id =`, 1) + `
		object.host, object.instances = "*.club.example", { max = 9, create = "setup" }
		function setup() end`
	const relay = `
		object.host, object.access = "club.example", "public"
		require "station.login.relay"("club", "*.club.example")`
	s := launchWithServer(t, map[string]string{"club.lua": tenant, "relay.lua": relay}, fakeGitHub, env...)
	stationtest.Shell(t, t.TempDir(), s.URL, "station create club:ada")
	return s, strings.Replace(s.PublicURL, "127.0.0.1", "ada.club.example", 1)
}
