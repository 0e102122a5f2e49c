//go:build slow || external || soak

package faults_test

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/sdk/testenv"
)

// shopBackup is a complete backup.
type shopBackup struct {
	archive    string
	before     []shopWrite // the writes that had ended when it began
	shops      []string    // the shops that were open when it ended
	consistent bool        // the stations have held their messages throughout
	load       int         // the writes that were acknowledged during a consistent backup; each has sent a message
}

func (s *shopRun) backUp() {
	s.mu.Lock()
	before := slices.Clip(s.writes)
	s.mu.Unlock()
	r := stationtest.Get(s.t.Context(), stationtest.OneShotClient(), s.anyStation()+"/api/backup") // it can take longer than s.Client waits
	if r.Status != http.StatusOK {
		return
	}
	s.mu.Lock()
	during, shops := s.writes[len(before):], s.shops
	s.mu.Unlock()
	manifest, err := backup.ReadManifest(strings.NewReader(r.Body))
	if err != nil {
		s.t.Errorf("a backup is damaged: %v", err)
		return
	}
	if manifest.Err() != nil {
		return
	}
	b := shopBackup{archive: r.Body, before: before, shops: shops, consistent: !manifest.Inconsistent}
	for _, w := range during {
		if b.consistent && w.outcome == applied {
			b.load++
		}
	}
	if b.load > 0 {
		s.note("consistent backup under load")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.backups = append(s.backups, b)
}

// verifyBackups restores the two consistent backups with the highest load, and any other one.
func (s *shopRun) verifyBackups() {
	slices.SortFunc(s.backups, func(a, b shopBackup) int { return cmp.Compare(b.load, a.load) })
	busiest := min(2, len(s.backups))
	for _, b := range s.backups[:busiest] {
		s.verifyBackup(b)
	}
	if others := s.backups[busiest:]; len(others) > 0 {
		s.verifyBackup(others[s.random.IntN(len(others))])
	}
}

// verifyBackup restores a backup on an empty station. Once the jobs are resumed, a consistent backup must add up across objects.
func (s *shopRun) verifyBackup(b shopBackup) {
	s.t.Logf("restoring a backup of %d shops; consistent: %t, load: %d", len(b.shops), b.consistent, b.load)
	work := s.t.TempDir()
	settings := fmt.Appendf(nil, "outgoing = [%q]\n", strings.TrimPrefix(s.provider, "http://"))
	s.must(os.WriteFile(filepath.Join(work, "station.hcl"), settings, 0o600))
	s.must(os.WriteFile(filepath.Join(work, "backup.tar"), []byte(b.archive), 0o600))
	s.must(os.Mkdir(filepath.Join(work, "scripts"), 0o700))
	station := stationtest.LaunchIn(s.t, work)
	defer station.Shutdown()
	run := func(command string) {
		if out, err := stationtest.RunCommands(s.t, station, work, command); err != nil {
			s.t.Fatalf("%s: %v: %s", command, err, out)
		}
	}
	run("station backup verify backup.tar && station restore --from backup.tar")
	restored := s.verifyPaused(station, b.before)
	if !b.consistent {
		return
	}
	// Clients learn of a new shop without a message, so a backup can have a transfer to a shop that was opened too late for it.
	for _, name := range b.shops {
		if !slices.Contains(restored, name) {
			run("station create " + name)
		}
	}
	run("station jobs resume --all")
	s.awaitSettled("the restored backup adds up", b.before, func() string { return station.URL })
}

// verifyPaused returns the restored shops. Each must be consistent in itself, and have the writes that it acknowledged before the backup.
func (s *shopRun) verifyPaused(station *stationtest.Station, before []shopWrite) []string {
	var ledger ledgerState
	station.GetJSON("/objects/ledger", &ledger)
	shops := map[string]shopState{}
	for _, name := range ledger.Shops {
		var shop shopState
		testenv.Eventually(s.t, "the restored shop has migrated", func() error { return s.get(station.URL+"/objects/"+name, &shop) })
		if err := shop.check(); err != nil {
			s.t.Errorf("%s in a backup: %v", name, err)
		}
		shops[name] = shop
	}
	testenv.Eventually(s.t, "the restored index matches the shops", func() error {
		var now ledgerState
		err := s.get(station.URL+"/objects/ledger", &now)
		if err == nil && !maps.EqualFunc(now.Index, shops, func(stock int, shop shopState) bool { return stock == shop.Stock }) {
			err = fmt.Errorf("the index of %d shops is %v", len(shops), now.Index)
		}
		return err
	})
	for _, w := range before {
		if !w.byMessage() && w.outcome == applied && !shops[w.shop].has(w) {
			s.t.Fatalf("a backup lacks %+v", w)
		}
	}
	return ledger.Shops
}
