package cluster

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"github.com/dbbasic/station/sdk/errs"
)

// remembered is the number of outcomes that a State keeps to deduplicate retries.
const remembered = 10_000

// State is the state machine of a Store, for plugins that hold the data themselves. Stations that apply the same
// changes in the same order reach the same State. It is safe for concurrent use.
type State struct {
	mu       sync.Mutex
	news     News // all keys
	outcomes []outcome
	byID     map[string]Changed // index of outcomes
	changed  chan struct{}      // closed by the next change
}

type outcome struct {
	ID string `json:"id"`
	Changed
}

// saved is the JSON form of a State.
type saved struct {
	News
	Outcomes []outcome `json:"outcomes"` // oldest first
}

// NewState returns an empty State.
func NewState() *State {
	return &State{news: News{Items: map[string]Item{}}, byID: map[string]Changed{}, changed: make(chan struct{})}
}

// Encode serializes c for State.Apply. Errors: errs.Invalid.
func (c Change) Encode() ([]byte, error) {
	if len(c.ID) < 1 || len(c.ID) > 64 {
		return nil, errs.New(errs.Invalid, "", "The id of a change has %d bytes; it needs 1 to 64.", len(c.ID))
	}
	data, err := json.Marshal(c)
	if err != nil {
		return nil, errs.Wrap(errs.Invalid, "cluster.Change", err, "A value of the change %q is not JSON.", c.ID)
	}
	return data, nil
}

// Apply applies a change that Change.Encode serialized. A repeated change returns its original outcome.
func (s *State) Apply(change []byte) (Changed, error) {
	var c Change
	if err := json.Unmarshal(change, &c); err != nil {
		return Changed{}, errs.Wrap(errs.Corrupt, "cluster.Apply", err, "A change cannot be read.")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if before, ok := s.byID[c.ID]; ok {
		return before, nil
	}
	applied := s.holds(c.If)
	if applied && len(c.Put) > 0 {
		s.news.Revision++
		for key, value := range c.Put {
			s.news.Items[key] = Item{Revision: s.news.Revision, Value: value}
		}
		s.wake()
	}
	out := Changed{Applied: applied, Revision: s.news.Revision}
	s.remember(outcome{c.ID, out})
	return out, nil
}

func (s *State) holds(conditions map[string]uint64) bool {
	for key, revision := range conditions {
		if s.news.Items[key].Revision != revision {
			return false
		}
	}
	return true
}

func (s *State) remember(o outcome) {
	if len(s.outcomes) == remembered {
		delete(s.byID, s.outcomes[0].ID)
		s.outcomes = s.outcomes[1:]
	}
	s.outcomes = append(s.outcomes, o)
	s.byID[o.ID] = o.Changed
}

func (s *State) wake() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Since returns the keys that changed after the given revision, and a channel that is closed on the next change.
func (s *State) Since(after uint64) (News, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	news := News{Revision: s.news.Revision, Items: map[string]Item{}}
	if after < news.Revision {
		for key, item := range s.news.Items {
			if item.Revision > after {
				news.Items[key] = item
			}
		}
	}
	return news, s.changed
}

// MarshalJSON implements json.Marshaler. It blocks changes only while it copies the data.
func (s *State) MarshalJSON() ([]byte, error) {
	s.mu.Lock()
	all := saved{News: News{Revision: s.news.Revision, Items: maps.Clone(s.news.Items)}, Outcomes: slices.Clone(s.outcomes)}
	s.mu.Unlock()
	return json.Marshal(all)
}

// UnmarshalJSON implements json.Unmarshaler. It replaces the contents of s with the output of MarshalJSON.
func (s *State) UnmarshalJSON(data []byte) error {
	all := saved{News: News{Items: map[string]Item{}}}
	if err := json.Unmarshal(data, &all); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.news, s.outcomes, s.byID = all.News, nil, map[string]Changed{}
	for _, o := range all.Outcomes {
		s.remember(o)
	}
	s.wake()
	return nil
}
