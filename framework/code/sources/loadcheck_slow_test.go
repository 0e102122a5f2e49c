//go:build slow || soak

package sources_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestLoadKeepsTimingOut checks that a script whose loads keep timing out is reported until it loads.
func TestLoadKeepsTimingOut(t *testing.T) {
	b := newServer(t, "slow.lua", "while time.now() < tonumber(env.get 'FAST' or 0) do end\n"+returns("slow"))
	for slow := 6 * time.Second; !reportsLoad(b, "slow"); slow *= 2 { // a busy machine makes too few attempts in that time
		if slow > time.Minute {
			t.Fatal("the script was not reported")
		}
		b.Crash()
		fast := time.Now().Add(slow)
		b.Env = map[string]string{"FAST": fmt.Sprint(fast.Unix() + 1)}
		b.Boot()
		for time.Now().Before(fast) && !reportsLoad(b, "slow") {
			time.Sleep(10 * time.Millisecond)
		}
	}
	testenv.Until(t, "the problem has ended", func() bool { return !reportsLoad(b, "slow") })
}
