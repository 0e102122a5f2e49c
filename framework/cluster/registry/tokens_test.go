package registry_test

import (
	"encoding/json"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
)

// TestTokensSurviveCrash crashes a station right after it changes a token. After a restart, the change must be in effect even before there
// is a leader.
func TestTokensSurviveCrash(t *testing.T) {
	o := options(t, clustertest.NewMemory(), "s1")
	r := openWith(t, o)
	if err := r.Bootstrap(t.Context(), registry.Station{ID: "s1", Key: []byte("1")}, "token"); err != nil {
		t.Fatal(err)
	}
	for _, record := range []json.RawMessage{json.RawMessage(`{"name":"ci"}`), nil} {
		err := r.Tokens().Update(t.Context(), func(map[string]json.RawMessage) (map[string]json.RawMessage, error) {
			return map[string]json.RawMessage{"ci": record}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		again, err := registry.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if got := again.Tokens().Records()["ci"]; string(got) != string(record) {
			t.Errorf("after a crash: got the record %q, want %q", got, record)
		}
	}
}

// TestCacheWriteIsRetried checks that a token reaches the cache file once the disk works again, even if nothing else changes.
func TestCacheWriteIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(t, clustertest.NewMemory(), "s1")
		r := openWith(t, o)
		if err := os.Mkdir(o.File, 0o700); err != nil { // blocks the file
			t.Fatal(err)
		}
		err := r.Tokens().Update(t.Context(), func(map[string]json.RawMessage) (map[string]json.RawMessage, error) {
			return map[string]json.RawMessage{"ci": json.RawMessage("{}")}, nil
		})
		time.Sleep(time.Minute)
		if err := errors.Join(err, os.Remove(o.File)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		again, err := registry.Open(o)
		if err != nil || again.Tokens().Record("ci") == nil {
			t.Errorf("the token is missing after a crash (error: %v)", err)
		}
	})
}
