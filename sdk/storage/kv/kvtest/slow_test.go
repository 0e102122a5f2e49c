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

// TestPlantedFaults breaks a correct database in one way at a time. The check that
// is named must see it.
func TestPlantedFaults(t *testing.T) {
	testenv.SkipIfRace(t)
	type planted struct {
		name, check string
		fault       fault
	}
	for _, f := range []planted{
		{"a Put is lost", "Content", fault{put: func(w kv.Writer, k, v []byte) error { return nil }}},
		{"a Delete is lost", "Content", fault{del: func(w kv.Writer, k []byte) error { return nil }}},
		{"an empty value for no key", "Content", fault{get: func(r kv.Reader, k []byte) ([]byte, error) {
			v, err := r.Get(k)
			return append([]byte{}, v...), err
		}}},
		{"another order", "Content", fault{ranged: func(r kv.Reader, from, to []byte, down bool, use func(k, v []byte) bool) error {
			return inOrder(r, from, to, down, use, func(a, b []byte) int { return bytes.Compare(bytes.ToUpper(a), bytes.ToUpper(b)) })
		}}},
		{"never downwards", "Content", fault{ranged: func(r kv.Reader, from, to []byte, _ bool, use func(k, v []byte) bool) error {
			return r.Range(from, to, false, use)
		}}},
		{"the end is in the range", "Content", fault{ranged: func(r kv.Reader, from, to []byte, down bool, use func(k, v []byte) bool) error {
			return r.Range(from, append(slices.Clone(to), 0), down, use)
		}}},
		{"the beginning is not in it", "Content", fault{ranged: func(r kv.Reader, from, to []byte, down bool, use func(k, v []byte) bool) error {
			return r.Range(append(slices.Clone(from), 0), to, down, use)
		}}},
		{"a range that does not stop", "Content", fault{ranged: func(r kv.Reader, from, to []byte, down bool, use func(k, v []byte) bool) error {
			return r.Range(from, to, down, func(k, v []byte) bool { use(k, v); return true })
		}}},
		{"own writes do not show", "Content", fault{blind: true}},
		{"an error keeps the changes", "Content", fault{keep: true}},
		{"a View sees later Updates", "ViewIsOfOneMoment", fault{live: true}},
		{"a View of the Update before", "Content", fault{stale: true}},
		{"the caller's memory is kept", "Content", fault{shared: true}},
		{"a value is cut", "Content", fault{put: func(w kv.Writer, k, v []byte) error { return w.Put(k, v[:min(len(v), 64<<10)]) }}},
		{"a Delete in a hundred is lost", "Many", fault{del: func(w kv.Writer, k []byte) error {
			if bytes.HasSuffix(k, []byte("11")) {
				return nil
			}
			return w.Delete(k)
		}}},
		{"nothing is durable", "Content", fault{forget: true}},
	} {
		t.Run(f.name, func(t *testing.T) {
			i := slices.IndexFunc(checks, func(c check) bool { return c.name == f.check })
			if text := verdict(t, checks[i], broken(f.fault)); len(text) == 0 || strings.Contains(strings.Join(text, ""), "%!") {
				t.Errorf("%s does not see it, or cannot say it: %q", f.check, text)
			}
		})
	}
}
