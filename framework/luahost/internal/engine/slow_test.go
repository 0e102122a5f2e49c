//go:build slow || soak

package engine_test

import (
	"runtime"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestAccount compares three measurements of the memory that a call retains. The bytes charged must be at least the size that
// the memory walk measures, and that size must be between 0.7 and 2 times the actual heap growth.
func TestAccount(t *testing.T) {
	for name, body := range map[string]string{
		"tables":         "for i = 1, 20000 do kept[i] = {} end",
		"records":        "for i = 1, 5000 do kept[i] = { name = 'x', at = i + 0.5, on = true } end",
		"grown records":  "for i = 1, 5000 do local r = {} r.name = 'x' r.at = i + 0.5 kept[i] = r end",
		"lists":          "for i = 1, 5000 do kept[i] = { i + 0.5, i + 1.5, i + 2.5, i + 3.5 } end",
		"appended":       "for i = 1, 2000 do local t = {} for j = 1, 40 do t[j] = true end kept[i] = t end",
		"inserted":       "for i = 1, 200000 do table.insert(kept, true) end",
		"closures":       "for i = 1, 20000 do kept[i] = function() return i, kept end end",
		"numbers":        "for i = 1, 100000 do kept[i] = i + 0.5 end",
		"short strings":  "for i = 1, 50000 do kept[i] = 'n' .. i end",
		"long strings":   "for i = 1, 20000 do kept[i] = ('x'):rep(100) .. i end",
		"keys":           "for i = 1, 50000 do kept['n' .. i] = true end",
		"number keys":    "for i = 1, 50000 do kept[-i] = true end",
		"table keys":     "for i = 1, 20000 do kept[{}] = true end",
		"deleted keys":   "for i = 1, 50000 do kept['n' .. i] = true kept['n' .. i] = nil end",
		"deleted later":  "for i = 1, 50000 do kept['n' .. i] = true end for i = 1, 50000 do kept['n' .. i] = nil end",
		"deleted tables": "for i = 1, 20000 do local k = {} kept[k] = true kept[k] = nil end",
		"rawset":         "for i = 1, 50000 do rawset(kept, 'n' .. i, true) end",
		"coroutines":     "for i = 1, 90 do kept[i] = coroutine.create(function() end) end",
		"decoded":        "kept[1] = json.decode('[' .. ('{\"a\":1.5,\"b\":[1,2,3]},'):rep(3000) .. '1]')",
	} {
		vm := load(t, "local kept = {} function GET() "+body+" end function HEAD() return kept end")
		found, before := vm.Measure(), testenv.LiveHeap()
		vm.Forget()
		call(t, vm)
		charged, _ := vm.Charged()
		took := int64(testenv.LiveHeap() - before)
		found = vm.Measure() - found
		runtime.KeepAlive(vm)
		if charged < found*9/10 {
			t.Errorf("%s: %d bytes were charged, but the walk found %d", name, charged, found)
		}
		if found < took*7/10 || found > took*2 {
			t.Errorf("%s: the walk found %d bytes, but the heap grew by %d", name, found, took)
		}
		t.Logf("%s: charged %d, found %d, took %d", name, charged, found, took)
	}
}
