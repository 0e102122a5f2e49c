package server

import (
	"math"
	"testing"

	"github.com/dbbasic/station/framework/server/config"
)

func TestDivideMemory(t *testing.T) {
	for _, c := range []struct {
		name           string
		total, goLimit int64
		named          bool
		want           memoryBudget
	}{
		{"small machine", 512 << 20, math.MaxInt64, false, memoryBudget{heap: 256 << 20, plugin: 64 << 20, warm: 128 << 20}},
		{"larger machine", 4 << 30, math.MaxInt64, false, memoryBudget{heap: 2 << 30, plugin: 512 << 20, warm: 1 << 30}},
		{"GOMEMLIMIT", 4 << 30, 100 << 20, false, memoryBudget{heap: 2 << 30, plugin: 512 << 20, warm: 50 << 20}},
		{"warm_memory", 512 << 20, 100 << 20, true, memoryBudget{heap: 256 << 20, plugin: 64 << 20, warm: 512 << 20}},
	} {
		limits := config.DefaultLimits()
		limits.WarmNamed = c.named
		if got := divideMemory(c.total, c.goLimit, &limits); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}
