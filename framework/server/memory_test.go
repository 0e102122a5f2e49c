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
		{"small machine", 512 << 20, math.MaxInt64, false, memoryBudget{256 << 20, 64 << 20, 128 << 20, 64 << 20}},
		{"larger machine", 4 << 30, math.MaxInt64, false, memoryBudget{2 << 30, 512 << 20, 1 << 30, 512 << 20}},
		{"GOMEMLIMIT", 4 << 30, 100 << 20, false, memoryBudget{2 << 30, 512 << 20, 50 << 20, 25 << 20}},
		{"warm_memory", 512 << 20, 100 << 20, true, memoryBudget{256 << 20, 64 << 20, 512 << 20, 25 << 20}},
	} {
		limits := config.DefaultLimits()
		limits.WarmNamed = c.named
		if got := divideMemory(c.total, c.goLimit, &limits); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}
