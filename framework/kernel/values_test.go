package kernel_test

import (
	"errors"
	"testing"

	"pgregory.net/rapid"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestStateValuesReadTheSameEverywhere checks that a valid value reads back unchanged within the same call, from
// memory, after eviction, after a restart, and after export and import. An invalid value changes nothing and is
// rejected with an error that names the path to the invalid part.
func TestStateValuesReadTheSameEverywhere(t *testing.T) {
	testenv.SkipIfRace(t)
	rapid.Check(t, func(rt *rapid.T) {
		values := rapid.SliceOfN(luaValues(), 1, 12).Draw(rt, "values")
		refusals := rapid.SliceOfN(invalidValues(), 1, 8).Draw(rt, "refusals")
		source := selfChecking(values, refusals)
		memory := storagetest.NewMemory()
		s := newStationOver(t, memory, kernel.DefaultLimits())
		s.put(t, "v", source)
		check := func(when, method string) {
			r, err := s.call("v", method)
			if err != nil || string(r.Body) != "[]" {
				rt.Fatalf("%s: %s, %v", when, r.Body, err)
			}
		}
		check("in the same call", "POST")
		check("warm", "GET")
		testenv.Until(t, "the object is idle", func() bool { warm, _ := s.Warm("v"); return warm && !s.Busy("v") })
		s.Cool("v")
		if warm, _ := s.Warm("v"); warm {
			rt.Fatal("the object was not evicted")
		}
		check("after eviction", "GET")
		memory.Crash()
		s = newStationOver(t, memory, kernel.DefaultLimits())
		s.put(t, "v", source)
		check("after a restart", "GET")
		archive, err := s.disk.Export(t.Context(), "v")
		if err != nil {
			rt.Fatal(err)
		}
		s = newStation(t, kernel.DefaultLimits(), nil)
		_, err = s.disk.Import(t.Context(), "v", archive)
		if err = errors.Join(err, archive.Close()); err != nil {
			rt.Fatal(err)
		}
		s.put(t, "v", source)
		check("after export and import", "GET")
		for i, v := range values {
			page, _, err := s.State(t.Context(), model.StateQuery{Object: "v", Prefix: luaKey(i), Limit: 1})
			if err != nil {
				rt.Fatal(err)
			}
			if err := v.Check(page[0].Value); err != nil {
				rt.Fatal(err)
			}
		}
	})
}
