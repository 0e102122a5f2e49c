package cluster

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"github.com/dbbasic/station/sdk/errs"
)

// maxOutcomes is the number of outcomes that a State keeps to deduplicate retries.
const maxOutcomes = 10_000

// State is the state machine of a Store, for plugins that hold the data themselves. Stations that apply the same
// changes in the same order reach the same State. A State is safe for concurrent use.
type State struct {
	mu       sync.Mutex
	delta    Delta // all keys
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
	Delta
	Outcomes []outcome `json:"outcomes"` // oldest first
}

// NewState returns an empty State.
func NewState() *State {
	return &State{delta: Delta{Items: map[string]Item{}}, byID: map[string]Changed{}, changed: make(chan struct{})}
}

// Encode serializes c for State.Apply. Errors: errs.Invalid.
func (c Change) Encode() ([]byte, error) {
	if len(c.ID) < 1 || len(c.ID) > 64 {
		return nil, errs.New(errs.Invalid, "", "The change ID must be 1 to 64 bytes long, but is %d bytes.", len(c.ID))
	}
	data, err := json.Marshal(c)
	if err != nil {
		return nil, errs.Wrap(errs.Invalid, "cluster.Change", err, "Change %q contains a value that is not valid JSON.", c.ID)
	}
	return data, nil
}

// Apply applies a change that Change.Encode serialized. A repeated change returns its original outcome.
func (s *State) Apply(change []byte) (Changed, error) {
	var c Change
	if err := json.Unmarshal(change, &c); err != nil {
		return Changed{}, errs.Wrap(errs.Corrupt, "cluster.Apply", err, "The change could not be decoded.")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if before, ok := s.byID[c.ID]; ok {
		return before, nil
	}
	applied := s.holds(c.If)
	if applied && len(c.Put) > 0 {
		s.delta.Revision++
		for key, value := range c.Put {
			s.delta.Items[key] = Item{Revision: s.delta.Revision, Value: value}
		}
		s.wake()
	}
	out := Changed{Applied: applied, Revision: s.delta.Revision}
	s.remember(outcome{c.ID, out})
	return out, nil
}

func (s *State) holds(conditions map[string]uint64) bool {
	for key, revision := range conditions {
		if s.delta.Items[key].Revision != revision {
			return false
		}
	}
	return true
}

func (s *State) remember(o outcome) {
	if len(s.outcomes) == maxOutcomes {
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
func (s *State) Since(after uint64) (Delta, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delta := Delta{Revision: s.delta.Revision, Items: map[string]Item{}}
	if after < delta.Revision {
		for key, item := range s.delta.Items {
			if item.Revision > after {
				delta.Items[key] = item
			}
		}
	}
	return delta, s.changed
}

// MarshalJSON implements json.Marshaler. It blocks changes only while it copies the data.
func (s *State) MarshalJSON() ([]byte, error) {
	s.mu.Lock()
	all := saved{Delta: Delta{Revision: s.delta.Revision, Items: maps.Clone(s.delta.Items)}, Outcomes: slices.Clone(s.outcomes)}
	s.mu.Unlock()
	return json.Marshal(all)
}

// UnmarshalJSON implements json.Unmarshaler. It replaces the contents of s with the output of MarshalJSON.
func (s *State) UnmarshalJSON(data []byte) error {
	all := saved{Delta: Delta{Items: map[string]Item{}}}
	if err := json.Unmarshal(data, &all); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delta, s.outcomes, s.byID = all.Delta, nil, map[string]Changed{}
	for _, o := range all.Outcomes {
		s.remember(o)
	}
	s.wake()
	return nil
}
