package replication_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/services/losses"
)

// TestLossesOfVersion030 checks that the losses in an old ledger reach their new file before the ledger drops them.
func TestLossesOfVersion030(t *testing.T) {
	data := t.TempDir()
	file := filepath.Join(data, "replicas.json")
	const text = `{"caught_up": true, "complete": {}, "has_data": true, "losses": {"shop":
		{"Object": "shop", "Since": "2027-01-02T10:00:00Z", "What": "it was copied", "State": true, "Incarnation": 1}}}`
	must(t, os.WriteFile(file, []byte(text), 0o600))

	if err := replication.OpenLedger(file, losses.Open(nil, filepath.Join(data, "missing"))).Save(); err == nil {
		t.Error("the ledger was saved, although the losses were not")
	}
	must(t, replication.OpenLedger(file, losses.Open(nil, data)).Save())
	if all, _ := losses.Open(nil, data).Polled(); len(all) != 1 || all[0].Object != "shop" || !all[0].State {
		t.Errorf("got the losses %+v, want the lost state of shop", all)
	}
	if saved, _ := os.ReadFile(file); strings.Contains(string(saved), "shop") {
		t.Errorf("an accepted loss would come back from %s", saved)
	}
}
