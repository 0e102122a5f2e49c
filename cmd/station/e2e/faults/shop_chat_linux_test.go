//go:build slow || external || soak

package faults_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	chatPath   = "/chats/help" // the same in all shops
	fullAnswer = "abc"         // the provider streams one letter per event
)

// shopAnswer is what a chat has received from the provider.
type shopAnswer struct {
	Text   string
	Status int // 0 after an error
	Times  int // the runs of the done function
}

// valid reports whether the request has ended once, and no batch was lost, repeated or reordered.
func (a shopAnswer) valid() bool {
	complete := a.Status == http.StatusOK && a.Text == fullAnswer
	declined := a.Status == http.StatusServiceUnavailable && a.Text == ""
	return a.Times == 1 && (complete || declined || a.Status == 0 && strings.HasPrefix(fullAnswer, a.Text))
}

// providedQuestion is a question that the provider has accepted.
type providedQuestion struct {
	accepted time.Time
	final    bool // false after a recovery to an earlier time, which can send the question again
}

// provide is the provider's handler. A request that it has accepted must not arrive again, not even from a restored station.
func (s *shopRun) provide(w http.ResponseWriter, r *http.Request) {
	id := strings.TrimPrefix(r.URL.Path, "/")
	s.mu.Lock()
	repeated := s.provided[id].final
	declined := s.random.IntN(4) == 0
	if !declined {
		s.provided[id] = providedQuestion{accepted: time.Now(), final: true}
	}
	number := len(s.provided)
	s.mu.Unlock()
	if repeated {
		s.t.Errorf("the provider has received the question %s again", id)
		return
	}
	if declined { // the request waits for its retry, where a backup or a fault can find it
		s.note("question declined")
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	pause := 100 * time.Millisecond
	switch {
	case number == 1: // it stays open until a fault interrupts it
		pause = time.Hour
	case number%4 == 0:
		pause = chatExpiry / 2
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for _, letter := range fullAnswer {
		_, _ = fmt.Fprintf(w, "data: %c\n\n", letter) // the context ends if the station is gone
		w.(http.Flusher).Flush()
		select {
		case <-time.After(pause):
		case <-r.Context().Done():
			s.note("answer interrupted")
			return
		}
		if number%4 == 2 {
			s.note("answer broken")
			panic(http.ErrAbortHandler)
		}
	}
}

// hasCompleteAnswer reports whether a random shop has stored a complete answer.
func (s *shopRun) hasCompleteAnswer() bool {
	var shop shopState
	_ = s.get(s.Members[0].URL+"/objects/"+s.anyShop(), &shop) // the caller tries again
	return slices.ContainsFunc(slices.Collect(maps.Values(shop.Answers)), func(a shopAnswer) bool { return a.Status == http.StatusOK })
}

// verifyProvider checks that the provider has received no question that was refused.
func (s *shopRun) verifyProvider() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.t.Logf("the provider has accepted %d questions; %v", len(s.provided), s.seen)
	for _, w := range s.writes {
		_, provided := s.provided[w.id]
		if w.outcome == refused && provided {
			s.t.Errorf("the provider has received %+v", w)
		}
	}
}

// ask sends a question to the shop's chat.
func (v shopVisitor) ask() shopWrite {
	s := v.run
	w := s.newWrite("questions", v.shop)
	r, result := v.send("POST", chatPath+"/questions", map[string]any{"id": w.id, "provider": s.provider + "/" + w.id})
	w.outcome = result
	s.record(w)
	if r.Status == http.StatusForbidden {
		s.note("guest refused")
	}
	return w
}

// chat admits a guest to a chat and then bans that guest, who must no longer reach the chat, its cached page or its live query.
func (s *shopRun) chat() {
	const path = chatPath + "/page"
	owner := shopVisitor{s, s.anyShop(), "owner"}
	guest := shopVisitor{s, owner.shop, fmt.Sprint("g", s.lastID.Add(1))}
	if _, result := owner.send("PUT", "/guests/"+guest.guest, nil); result != applied || guest.ask().outcome != applied {
		return
	}
	await, stop := guest.watch(path)
	defer stop()
	watching := await(func(shopPage) bool { return true })
	guest.read(path)
	owner.read(path) // differs from the cached page only in the guard's fields
	if _, result := owner.send("DELETE", "/guests/"+guest.guest, nil); result != applied {
		return
	}
	_, served := guest.read(path)
	secret := owner.ask()
	asked := guest.ask().outcome == applied
	if watching && secret.outcome == applied {
		s.note("watcher banned")
	}
	if s.lossy { // a failover can lose the ban
		return
	}
	watched := await(func(page shopPage) bool { return page.Latest == secret.id })
	if served || asked || watched {
		s.t.Errorf("the banned guest %s of %s has read: %t, asked: %t, watched: %t", guest.guest, guest.shop, served, asked, watched)
	}
}
