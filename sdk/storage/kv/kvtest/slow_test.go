//go:build slow || soak

package kvtest

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestInjectedFaults breaks a correct database in one way at a time, and expects the named check to fail.
func TestInjectedFaults(t *testing.T) {
	testenv.SkipIfRace(t)
	type testCase struct {
		name, check string
		fault       fault
	}
	for _, f := range []testCase{
		{"a Put is lost", "Content", fault{put: func(w kv.Writer, k, v []byte) error { return nil }}},
		{"a Delete is lost", "Content", fault{del: func(w kv.Writer, k []byte) error { return nil }}},
		{"empty value for a missing key", "Content", fault{get: func(r kv.Reader, k []byte) ([]byte, error) {
			v, err := r.Get(k)
			return append([]byte{}, v...), err
		}}},
		{"wrong order", "Content", fault{ranged: func(r kv.Reader, from, to []byte, down bool, use func(k, v []byte) bool) error {
			return inOrder(r, from, to, down, use, func(a, b []byte) int { return bytes.Compare(bytes.ToUpper(a), bytes.ToUpper(b)) })
		}}},
		{"never descends", "Content", fault{ranged: func(r kv.Reader, from, to []byte, _ bool, use func(k, v []byte) bool) error {
			return r.Range(from, to, false, use)
		}}},
		{"inclusive end", "Content", fault{ranged: func(r kv.Reader, from, to []byte, down bool, use func(k, v []byte) bool) error {
			return r.Range(from, append(slices.Clone(to), 0), down, use)
		}}},
		{"exclusive start", "Content", fault{ranged: func(r kv.Reader, from, to []byte, down bool, use func(k, v []byte) bool) error {
			return r.Range(append(slices.Clone(from), 0), to, down, use)
		}}},
		{"Range never stops", "Content", fault{ranged: func(r kv.Reader, from, to []byte, down bool, use func(k, v []byte) bool) error {
			return r.Range(from, to, down, func(k, v []byte) bool { use(k, v); return true })
		}}},
		{"own writes are not visible", "Content", fault{blind: true}},
		{"no rollback on error", "Content", fault{keep: true}},
		{"a View sees later Updates", "SnapshotIsolation", fault{live: true}},
		{"a View is one Update behind", "Content", fault{stale: true}},
		{"the caller's buffers are retained", "Content", fault{shared: true}},
		{"a value is truncated", "Content", fault{put: func(w kv.Writer, k, v []byte) error { return w.Put(k, v[:min(len(v), 64<<10)]) }}},
		{"one Delete in a hundred is lost", "Many", fault{del: func(w kv.Writer, k []byte) error {
			if bytes.HasSuffix(k, []byte("11")) {
				return nil
			}
			return w.Delete(k)
		}}},
		{"nothing is durable", "Content", fault{forget: true}},
	} {
		t.Run(f.name, func(t *testing.T) {
			i := slices.IndexFunc(checks, func(c check) bool { return c.name == f.check })
			if text := failures(t, checks[i], broken(f.fault)); len(text) == 0 || strings.Contains(strings.Join(text, ""), "%!") {
				t.Errorf("%s missed the fault or reported it with a bad format verb: %q", f.check, text)
			}
		})
	}
}
