//go:build slow || external || soak

package faults_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// shopState is the response of a shop's GET handler. The maps are keyed by the ID of a write.
type shopState struct {
	Release, Stock, Misplaced int
	LastNumber                int `json:"last_number"`
	Orders                    map[string]struct{ Number, Count, Format int }
	Shipped, Sent, Received   map[string]int
}

// check returns an error if the shop violates an invariant that holds after each of its transactions.
func (shop shopState) check() error {
	var errs []error
	want, numbers := initialStock, map[int]string{}
	for id, order := range shop.Orders {
		if other, taken := numbers[order.Number]; taken || order.Number > shop.LastNumber {
			errs = append(errs, fmt.Errorf("order %s has the number %d of %d, like %q", id, order.Number, shop.LastNumber, other))
		}
		if order.Format != shop.Release/2 {
			errs = append(errs, fmt.Errorf("order %s has the format %d in release %d", id, order.Format, shop.Release))
		}
		if shop.Shipped[id] > 1 {
			errs = append(errs, fmt.Errorf("order %s was shipped %d times", id, shop.Shipped[id]))
		}
		numbers[order.Number] = id
		want -= order.Count
	}
	if len(shop.Orders) != shop.LastNumber {
		errs = append(errs, fmt.Errorf("there are %d orders, but the last number is %d", len(shop.Orders), shop.LastNumber))
	}
	if want += sum(shop.Received) - sum(shop.Sent); shop.Stock != want || shop.Stock < 0 {
		errs = append(errs, fmt.Errorf("the stock is %d, want %d", shop.Stock, want))
	}
	if shop.Misplaced > 0 {
		errs = append(errs, fmt.Errorf("%d transfers were lost, repeated or reordered", shop.Misplaced))
	}
	return errors.Join(errs[:min(len(errs), 5)]...)
}

func sum(counts map[string]int) (total int) {
	for _, n := range counts {
		total += n
	}
	return total
}

// has reports whether the shop has applied a write. An order must have the number that its client was told.
func (shop shopState) has(w shopWrite) bool {
	if w.kind == "transfers" {
		return shop.Sent[w.id] > 0
	}
	order, found := shop.Orders[w.id]
	return found && (w.kind != "orders" || w.outcome != applied || order.Number == w.count)
}

// ledgerState is the response of the ledger's GET handler.
type ledgerState struct {
	Orders, Sold, Carts int
	Index               map[string]int
	Shops               []string
}

// get decodes the response to a GET request. Any status but 200 is an error.
func (s *shopRun) get(url string, v any) error {
	r := stationtest.Get(s.t.Context(), s.Client, url)
	if r.Status != http.StatusOK {
		return fmt.Errorf("GET %s returned %d %s", url, r.Status, r.Body)
	}
	return json.Unmarshal([]byte(r.Body), v)
}

// readAll reads the ledger and all shops that it lists.
func (s *shopRun) readAll() (ledger ledgerState, shops map[string]shopState, err error) {
	url := s.Members[s.random.IntN(len(s.Members))].URL + "/objects/"
	if err := s.get(url+"ledger", &ledger); err != nil {
		return ledger, nil, err
	}
	shops = map[string]shopState{}
	for _, name := range ledger.Shops {
		var shop shopState
		if err := s.get(url+name, &shop); err != nil {
			return ledger, nil, err
		}
		shops[name] = shop
	}
	return ledger, shops, nil
}

// verify checks the stations against what the clients were told. The clients must have stopped.
func (s *shopRun) verify() {
	counts := map[string]int{}
	for _, w := range s.writes {
		counts[w.kind+" "+string(w.outcome)]++
	}
	s.t.Logf("%v; %d shops, %d releases, %d backups", counts, len(s.shops), s.live.Load(), len(s.backups))
	if s.lossy {
		s.verifyConflicts()
		return
	}
	s.verifyInvariants()
	s.verifyBackups()
}

func (s *shopRun) verifyInvariants() {
	var shops map[string]shopState
	stationtest.Eventually(s.t, "all messages and jobs are done", func() error {
		ledger, all, err := s.readAll()
		if err != nil {
			return err
		}
		shops = all
		for name, shop := range shops {
			if err := shop.check(); err != nil {
				s.t.Fatalf("%s: %v", name, err)
			}
		}
		return s.checkSettled(ledger, shops)
	})
	for _, name := range s.shops {
		if release := int64(shops[name].Release); release < s.live.Load() {
			s.t.Errorf("%s runs release %d, but release %d was acknowledged", name, release, s.live.Load())
		}
	}
	for _, w := range s.writes {
		if w.outcome != unknown && shops[w.shop].has(w) != (w.outcome == applied) {
			s.t.Errorf("the shop disagrees with its client about %+v", w)
		}
	}
	stationtest.Eventually(s.t, "health has no critical problem except the crashes", func() error {
		var health apitypes.HealthSummary
		unexpected := func(p apitypes.Problem) bool { return p.State == "critical" && p.Kind != "crashes" }
		if err := s.get(s.Members[0].URL+"/health/summary", &health); err != nil || slices.ContainsFunc(health.Problems, unexpected) {
			return errors.Join(err, fmt.Errorf("%+v", health.Problems))
		}
		return nil
	})
}

// checkSettled returns an error if the shops violate an invariant that holds once all background work is done.
func (s *shopRun) checkSettled(ledger ledgerState, shops map[string]shopState) error {
	want := ledgerState{Index: map[string]int{}}
	sent, received := map[string]int{}, map[string]int{}
	for name, shop := range shops {
		if len(shop.Shipped) != len(shop.Orders) {
			return fmt.Errorf("%s has shipped %d of %d orders", name, len(shop.Shipped), len(shop.Orders))
		}
		for _, order := range shop.Orders {
			want.Orders++
			want.Sold += order.Count
		}
		want.Index[name] = shop.Stock
		maps.Copy(sent, shop.Sent)
		maps.Copy(received, shop.Received)
	}
	for _, w := range s.writes {
		if w.kind == "checkout" && w.outcome == applied && !shops[w.shop].has(w) {
			return fmt.Errorf("%+v has not arrived", w)
		}
	}
	switch {
	case !maps.Equal(sent, received):
		return fmt.Errorf("%d transfers sent %d items, but %d delivered %d", len(sent), sum(sent), len(received), sum(received))
	case ledger.Orders != want.Orders || ledger.Sold != want.Sold:
		return fmt.Errorf("the ledger has %d orders of %d items, want %d of %d", ledger.Orders, ledger.Sold, want.Orders, want.Sold)
	case !maps.Equal(ledger.Index, want.Index):
		return fmt.Errorf("the index is %v, want %v", ledger.Index, want.Index)
	case ledger.Carts > 0:
		return fmt.Errorf("%d carts have not expired", ledger.Carts)
	}
	return nil
}

// verifyConflicts checks that the replicas converge, and that each acknowledged order and transfer is in its shop or in a conflict.
func (s *shopRun) verifyConflicts() {
	stationtest.Eventually(s.t, "each acknowledged write is present or kept as a conflict", func() error {
		ledger, shops, err := s.readAll()
		if err != nil {
			return err
		}
		for _, name := range append(ledger.Shops, "ledger") {
			for _, m := range s.Members[1:] {
				if a, b := s.Digest(s.Members[0], name), s.Digest(m, name); a != b {
					return fmt.Errorf("the replicas of %s differ: %s and %s on %s", name, a, b, m.ID)
				}
			}
		}
		kept, err := s.conflictKeys()
		if err != nil {
			return err
		}
		for _, w := range s.writes {
			present := shops[w.shop].has(w) || kept[w.shop+" order:"+w.id] || kept[w.shop+" sent:"+w.id]
			if w.kind != "checkout" && w.outcome != unknown && present != (w.outcome == applied) {
				return fmt.Errorf("the cluster disagrees with its client about %+v", w)
			}
		}
		s.t.Logf("conflicts hold %d keys", len(kept))
		return nil
	})
}

// conflictKeys returns the keys that conflicts hold, each after its object's ID and a space.
func (s *shopRun) conflictKeys() (map[string]bool, error) {
	url := s.Members[0].URL + "/api/cluster/conflicts"
	var list apitypes.ConflictList
	if err := s.get(url, &list); err != nil {
		return nil, err
	}
	kept := map[string]bool{}
	for _, c := range list.Conflicts {
		var details struct{ State map[string]any }
		if err := s.get(url+"/"+c.ConflictID, &details); err != nil {
			return nil, err
		}
		for key := range details.State {
			kept[string(c.ObjectID)+" "+key] = true
		}
	}
	return kept, nil
}

// verifyBackups restores a few complete backups on empty stations. Each shop must be consistent in itself, and have every write that was
// acknowledged before the backup began.
func (s *shopRun) verifyBackups() {
	binary, err := stationtest.Binary()
	s.must(err)
	restored := 0
	for _, i := range s.random.Perm(len(s.backups)) {
		work := s.t.TempDir()
		s.must(os.WriteFile(filepath.Join(work, "backup.tar"), []byte(s.backups[i].archive), 0o600))
		verify := exec.Command(binary, "backup", "verify", filepath.Join(work, "backup.tar"))
		if out, err := verify.CombinedOutput(); err != nil {
			if !strings.Contains(string(out), "incomplete") {
				s.t.Errorf("backup %d: %v: %s", i, err, out)
			}
			continue
		}
		s.verifyBackup(work, s.backups[i].before)
		if restored++; restored == 3 {
			return
		}
	}
	if restored == 0 {
		s.t.Errorf("none of the %d backups is complete", len(s.backups))
	}
}

func (s *shopRun) verifyBackup(work string, before []shopWrite) {
	s.must(os.Mkdir(filepath.Join(work, "scripts"), 0o700))
	station := stationtest.LaunchIn(s.t, work)
	defer station.Shutdown()
	if out, err := stationtest.RunCommands(s.t, station, work, "station restore --from backup.tar"); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	var ledger ledgerState
	station.GetJSON("/objects/ledger", &ledger)
	shops := map[string]shopState{}
	for _, name := range ledger.Shops {
		var shop shopState
		stationtest.Eventually(s.t, "the restored shop has migrated", func() error { return s.get(station.URL+"/objects/"+name, &shop) })
		if err := shop.check(); err != nil {
			s.t.Errorf("%s in a backup: %v", name, err)
		}
		shops[name] = shop
	}
	stationtest.Eventually(s.t, "the restored index matches the shops", func() error {
		var now ledgerState
		err := s.get(station.URL+"/objects/ledger", &now)
		if err == nil && !maps.EqualFunc(now.Index, shops, func(stock int, shop shopState) bool { return stock == shop.Stock }) {
			err = fmt.Errorf("the index of %d shops is %v", len(shops), now.Index)
		}
		return err
	})
	for _, w := range before {
		if w.kind != "checkout" && w.outcome == applied && !shops[w.shop].has(w) { // a checkout may still have been on its way
			s.t.Fatalf("a backup lacks %+v", w)
		}
	}
}
