//go:build slow || external || browser || soak

package undo_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// renameTenant renames a tenant under concurrent writes. It renames it back and forth until the tenant and a room have both refused a
// write because they were frozen, which proves that the writes overlapped a rename.
func (s *saas) renameTenant() {
	from := s.randomTenant()
	to := tenantIDs[slices.IndexFunc(tenantIDs, func(other string) bool { return other != from && scriptOf(other) == scriptOf(from) })]
	s.randomRoom(from)
	path := "/api/objects/" + from + "/rename?to=" + to
	if s.has(to) {
		s.wantCode("object_exists", http.MethodPost, path, nil)
		s.deleteTenant(to, false)
	}
	if s.lives[to] != 0 && s.lives[to] != s.lives[from] {
		s.wantCode("name_retired", http.MethodPost, path, nil)
		s.deleteTenant(to, true)
	}
	frozen := map[string]bool{} // by script
	for n, least := 0, pick(s.model, 2, 3); n < least || len(frozen) < 2; n++ {
		if n == maxAttempts {
			s.t.Fatalf("in %d renames, the writers found only these scripts frozen: %v", n, frozen)
		}
		for _, w := range s.renameUnderWrites(from, to) {
			s.checkWrites(w)
			if w.frozen {
				frozen[scriptOf(w.from)] = true
			}
		}
		s.wantCode("name_retired", http.MethodPost, "/api/objects/"+from+"/create", values{"owner": "intruder"})
		s.checkAll()
		from, to = to, from
	}
	s.equal("a rename is unfinished", s.hasUnfinishedRestore(), false)
}

// renameUnderWrites runs "station rename" with a writer for the tenant and for each of its rooms. It returns them after they have stopped.
func (s *saas) renameUnderWrites(from, to string) []*writer {
	writers := []*writer{{from: from, to: to}}
	for _, room := range s.list(roomsOf(from)) {
		writers = append(writers, &writer{from: room, to: strings.Replace(room, roomsOf(from), roomsOf(to), 1)})
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	for _, w := range writers {
		w.write(s.target, w.from)
		s.equal(fmt.Sprintf("writes before the rename by %+v", w), w.acknowledged, 1)
		running.Go(func() {
			for ctx.Err() == nil && w.err == nil {
				w.write(s.target, w.from)
				w.write(s.target, w.to)
				time.Sleep(time.Millisecond) // leaves CPU time for the rename
			}
		})
	}
	out := stationtest.Shell(s.t, s.folder, s.url, fmt.Sprintf("station rename %s %s --yes", from, to))
	s.note("%s", out)
	s.equal("the output has the reversal", strings.Contains(out, fmt.Sprintf("station rename %s %s", to, from)), true)
	s.copyWithRooms(s.snapshot(), from, to)
	s.remove(from, false)
	s.lives[to] = s.lives[from]
	return writers
}

// checkWrites checks that a renamed instance has exactly the acknowledged writes. It then deletes their counter, which the model lacks.
func (s *saas) checkWrites(w *writer) {
	s.note("writer %+v", *w)
	s.equal("error", w.err, nil)
	s.object = w.to
	s.equal("writes in "+w.to, s.state()["writes"], float64(w.acknowledged))
	s.api(http.MethodDelete, "/state?key=writes", nil, nil)
}

// writer increments a counter in an instance, under both its old and its new ID.
type writer struct {
	from, to     string
	acknowledged int
	frozen       bool  // the old ID has refused a write because of the rename
	err          error // an unexpected response
}

func (w *writer) write(o *target, object string) {
	response, err := o.client.Post(o.url+"/objects/"+object+"/count", "", nil)
	if err != nil {
		w.err = err
		return
	}
	defer response.Body.Close() //nolint:errcheck // read-only
	var refusal struct{ Code, Message string }
	_ = json.NewDecoder(response.Body).Decode(&refusal) // a successful response may be empty
	switch {
	case response.StatusCode/100 == 2:
		w.acknowledged++
	case refusal.Code == "restoring":
		w.frozen = w.frozen || object == w.from
	case response.StatusCode != http.StatusNotFound:
		w.err = fmt.Errorf("write to %s: %s %v", object, response.Status, refusal)
	}
}
