//go:build external

package shared_test

import (
	"testing"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
)

func TestBackupWhileTheHomeIsDown(t *testing.T) {
	t.Parallel()
	front, home := drainedPair(t, "", "ledger.lua", ledgerScript, "cart.lua", cartScript)
	front.await("POST", ledgerPath+"?id=1", 200, `"count":1`)
	front.await("POST", "/objects/cart:a", 200, `"n":1`)
	home.Kill()
	front.wantOutput(true, "Backed up 3 objects", "backup", "create", "--to", "backup.tar")
	front.wantOutput(true, "the backup is inconsistent", "backup", "verify", "backup.tar") // the home might only be unreachable
	pgtest.Exec(t, home.database, `UPDATE station.lease SET duration_ns = 0 WHERE station = 'home'`)
	front.await("POST", ledgerPath+"?id=2", 200, `"count":2`)
	front.wantOutput(true, "Restored 3 objects", "restore", "--from", "backup.tar", "--yes")
	front.await("GET", ledgerPath, 200, `"count":1`)
	front.await("POST", "/objects/cart:a", 200, `"n":2`)
}
