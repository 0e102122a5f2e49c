// Package clustertest provides the conformance suite for cluster plugins:
//
//	func TestContract(t *testing.T) {
//		clustertest.Test(t, func(t *testing.T) cluster.Cluster { return newPlugin() })
//	}
//
// It also provides Memory and Network for tests that run several stations in one process.
package clustertest

import (
	"context"
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// Test runs the suite against a single station. fresh must return an unconfigured plugin. The plugin's own tests must
// cover clusters of several stations.
func Test(t *testing.T, fresh func(t *testing.T) cluster.Cluster) {
	s := newSubject(t, func() cluster.Cluster { return fresh(t) })
	for _, c := range checks {
		t.Run(c.name, func(t *testing.T) {
			s.TB = t
			c.run(s)
		})
	}
	if err := s.Close(context.Background()); err != nil {
		t.Errorf("Close: %v", err)
	}
}

// checks lists the requirements of the cluster contract. Each check uses its own keys.
var checks = []struct {
	name string
	run  func(*subject)
}{
	{"Plugin", checkPlugin},
	{"Changes", checkChanges},
	{"Invalid", checkInvalid},
	{"Watch", checkWatch},
	{"Increments", checkIncrements},
	{"Reopen", checkReopen},
}

// waitTimeout is the timeout for expected events. It is generous to allow for busy machines.
const waitTimeout = time.Minute

// subject is the plugin under test.
type subject struct {
	testing.TB
	cluster.Cluster
	fresh  func() cluster.Cluster
	config plugin.Config
}

func newSubject(t testing.TB, fresh func() cluster.Cluster) *subject {
	s := &subject{TB: t, fresh: fresh, config: plugin.Config{Station: "st-1", Boot: 1, DataDir: t.TempDir()}}
	s.open(true)
	return s
}

// open configures a new plugin in the same folder and makes it the only voter.
func (s *subject) open(bootstrap bool) {
	s.Helper()
	s.Cluster = s.fresh()
	if err := s.Configure(s.Context(), s.config); err != nil {
		s.Fatalf("Configure: %v", err)
	}
	if _, err := s.Change(s.Context(), put("early", "early", "1")); !errs.Is(err, errs.Unavailable) {
		s.Errorf("Change before Open = %v, want errs.Unavailable", err)
	}
	network := NewNetwork().Join("1")
	s.Cleanup(func() { _ = network.Close() })
	if err := s.Open(s.Context(), cluster.Open{ID: "1", Bootstrap: bootstrap, Network: network}); err != nil {
		s.Fatalf("Open: %v", err)
	}
	if files, err := os.ReadDir(s.config.DataDir); len(files) == 0 && !s.Info().Shared {
		s.Errorf("Open left no file in DataDir (error: %v); a station treats an empty folder as lost data", err)
	}
}

// try submits a change and retries while the store is unavailable, for up to waitTimeout.
func (s *subject) try(c cluster.Change) (cluster.Changed, error) {
	for end := time.Now().Add(waitTimeout); ; time.Sleep(10 * time.Millisecond) {
		out, err := s.Change(s.Context(), c)
		if !errs.Is(err, errs.Unavailable) || time.Now().After(end) {
			return out, err
		}
	}
}

// change is like try but fails the test on an error.
func (s *subject) change(c cluster.Change) cluster.Changed {
	s.Helper()
	out, err := s.try(c)
	if err != nil {
		s.Fatalf("Change(%+v): %v", c, err)
	}
	return out
}

// items returns all items once the store has reached at least the given revision.
func (s *subject) items(revision uint64) map[string]cluster.Item {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	for {
		delta, err := s.Watch(ctx, 0)
		if err != nil {
			s.Fatalf("Watch: %v", err)
		}
		if delta.Revision >= revision {
			return delta.Items
		}
	}
}

func put(id, key, value string) cluster.Change {
	return cluster.Change{ID: id, Put: map[string]json.RawMessage{key: json.RawMessage(value)}}
}
