package config_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/server/config"
)

func TestLimits(t *testing.T) {
	if d := cmp.Diff(config.DefaultLimits(), load(t, sources("")).Limits); d != "" {
		t.Errorf("without a limits block (-want +got):\n%s", d)
	}

	inFolder(t, `limits {
		state           = "1GiB"
		file_count      = 7
		file_size       = "3 KiB"
		total_file_size = "2TiB"
		script_memory   = "200MiB"
		response_size   = "20MiB"
		call_time       = "1m"
		warm_memory     = "1MiB"

		listeners            = 9
		listeners_per_client = 2
	}`)
	want := config.DefaultLimits()
	want.Kernel.State, want.Kernel.Warm = 1<<30, 9<<20
	want.WarmNamed = true
	want.Kernel.FileCount, want.Kernel.File, want.Kernel.Files = 7, 3<<10, 2<<40
	want.Script.Memory, want.Budget = 200<<20, 400<<20
	want.Script.Response, want.Kernel.Responses = 20<<20, 80<<20
	want.Script.Time, want.Kernel.Time = time.Minute, time.Minute
	want.Script.Steps, want.Kernel.MaxTime = 1_200_000_000, 85*time.Second
	want.Listeners.Total, want.Listeners.PerClient = 9, 2
	warm := override{"warm_memory", config.Override{Value: "9MiB", From: config.Variable, At: "STATION_LIMITS_WARM_MEMORY"}}
	if d := cmp.Diff(want, load(t, sources("station.hcl", warm)).Limits); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// TestShortCallTime checks that lowering call_time changes neither the step limit nor the time that a job may wait.
func TestShortCallTime(t *testing.T) {
	inFolder(t, `limits { call_time = "1s" }`)
	want := config.DefaultLimits()
	want.Script.Time, want.Kernel.Time = time.Second, time.Second
	if d := cmp.Diff(want, load(t, sources("station.hcl")).Limits); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}
