//go:build slow || external || soak

package faults_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// shopState is the response of a shop's GET handler. The maps are keyed by the ID of a write.
type shopState struct {
	Release, Stock, Misplaced int
	LastNumber                int `json:"last_number"`
	Orders                    map[string]struct{ Number, Count, Format int }
	Shipped, Sent, Received   map[string]int
	Asked                     map[string]int
	Answers                   map[string]shopAnswer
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
	for id, answer := range shop.Answers {
		if !answer.valid() || shop.Asked[id] != 1 {
			errs = append(errs, fmt.Errorf("question %s was asked %d times, and has the answer %+v", id, shop.Asked[id], answer))
		}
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
	if w.kind == "questions" {
		return shop.Asked[w.id] > 0
	}
	order, found := shop.Orders[w.id]
	return found && (w.kind != "orders" || w.outcome != applied || order.Number == w.count)
}

// ledgerState is the response of the ledger's GET handler.
type ledgerState struct {
	Orders, Sold, Carts, Chats int
	Index                      map[string]int
	Shops                      []string
}

// get decodes the response to a GET request. Any status but 200 is an error.
func (s *shopRun) get(url string, v any) error {
	r := stationtest.Get(s.t.Context(), s.Client, url)
	if r.Status != http.StatusOK {
		return fmt.Errorf("GET %s returned %d %s", url, r.Status, r.Body)
	}
	return json.Unmarshal([]byte(r.Body), v)
}

func (s *shopRun) anyStation() string { return *s.Members[s.random.IntN(len(s.Members))].At.Load() }

// readAll reads the ledger and all shops that it lists, through the station with the given URL.
func (s *shopRun) readAll(station string) (ledger ledgerState, shops map[string]shopState, err error) {
	url := station + "/objects/"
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
	defer s.verifyProvider()
	if s.lossy {
		s.verifyConflicts()
		return
	}
	s.verifyBackups() // first, because interrupted long requests need some time to end
	s.verifyInvariants()
}

// awaitSettled waits until checkSettled passes, and returns the shops.
func (s *shopRun) awaitSettled(what string, writes []shopWrite, station func() string) (shops map[string]shopState) {
	testenv.Eventually(s.t, what, func() error {
		time.Sleep(400 * time.Millisecond) // reading everything is expensive
		ledger, all, err := s.readAll(station())
		if err != nil {
			return err
		}
		shops = all
		for name, shop := range shops {
			if err := shop.check(); err != nil {
				s.t.Fatalf("while waiting until %s: %s: %v", what, name, err)
			}
		}
		return checkSettled(ledger, shops, writes)
	})
	return shops
}

// verifyReleases checks that every open shop exists and runs at least the last acknowledged release.
func (s *shopRun) verifyReleases(shops map[string]shopState) {
	for _, name := range s.shops {
		if release := int64(shops[name].Release); release < s.live.Load() {
			s.t.Errorf("%s runs release %d, but release %d was acknowledged", name, release, s.live.Load())
		}
	}
}

func (s *shopRun) verifyInvariants() {
	shops := s.awaitSettled("all messages and jobs are done", s.writes, s.anyStation)
	s.verifyReleases(shops)
	for _, w := range s.writes {
		if w.outcome != unknown && shops[w.shop].has(w) != (w.outcome == applied) {
			s.t.Errorf("the shop disagrees with its client about %+v", w)
		}
	}
	testenv.Eventually(s.t, "health has no critical problem except the crashes", func() error {
		var health apitypes.HealthSummary
		unexpected := func(p apitypes.Problem) bool { return p.State == "critical" && p.Kind != "crashes" }
		if err := s.get(s.Members[0].URL+"/health/summary", &health); err != nil || slices.ContainsFunc(health.Problems, unexpected) {
			return errors.Join(err, fmt.Errorf("%+v", health.Problems))
		}
		return nil
	})
}

// checkSettled returns an error if the shops violate an invariant that holds once all background work is done.
func checkSettled(ledger ledgerState, shops map[string]shopState, writes []shopWrite) error {
	want := ledgerState{Index: map[string]int{}}
	sent, received := map[string]int{}, map[string]int{}
	for name, shop := range shops {
		if len(shop.Shipped) != len(shop.Orders) {
			return fmt.Errorf("%s has shipped %d of %d orders", name, len(shop.Shipped), len(shop.Orders))
		}
		if len(shop.Answers) != len(shop.Asked) {
			return fmt.Errorf("%s has answers to %d of %d questions", name, len(shop.Answers), len(shop.Asked))
		}
		for _, order := range shop.Orders {
			want.Orders++
			want.Sold += order.Count
		}
		want.Index[name] = shop.Stock
		maps.Copy(sent, shop.Sent)
		maps.Copy(received, shop.Received)
	}
	for _, w := range writes {
		if w.byMessage() && w.outcome == applied && !shops[w.shop].has(w) {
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
	case ledger.Carts+ledger.Chats > 0:
		return fmt.Errorf("%d carts and %d chats have not expired", ledger.Carts, ledger.Chats)
	}
	return nil
}

// verifyConflicts checks that the replicas converge, and that each acknowledged order and transfer is in its shop or in a conflict.
func (s *shopRun) verifyConflicts() {
	testenv.Eventually(s.t, "each acknowledged write is present or kept as a conflict", func() error {
		ledger, shops, err := s.readAll(s.anyStation())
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
			if !w.byMessage() && w.outcome != unknown && present != (w.outcome == applied) {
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
