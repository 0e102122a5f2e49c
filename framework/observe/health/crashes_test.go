package health

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/plugin"
)

// TestCrashes checks that each process's crashes are a problem from the second in a row until 15 minutes after the last.
func TestCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var logged bytes.Buffer
		var c *Crashes
		start := func() {
			c = NewCrashes(dir, slog.New(slog.NewTextHandler(&logged, nil)))
			c.Started()
		}
		expect := func(want string) {
			t.Helper()
			all := c.Reasons(t.Context())
			if want == "" && len(all) > 0 || want != "" && (len(all) != 1 || !strings.HasPrefix(all[0].Problem, want)) {
				t.Fatalf("got %+v, want %q", all, want)
			}
		}
		for range 3 {
			start()
			c.Stopped()
		}
		start()
		start()
		time.Sleep(crashWindow)
		start()
		expect("")
		time.Sleep(crashWindow - time.Second)
		start()
		time.Sleep(crashWindow - time.Second)
		expect("The station crashed or was killed 2 times")
		time.Sleep(time.Second)
		expect("")
		if n := strings.Count(logged.String(), "level=WARN"); n != 3 {
			t.Errorf("%d warnings for 3 crashes:\n%s", n, &logged)
		}

		storage := pluginhost.Spec{Kind: plugin.Storage, Name: "tsv"}
		c.PluginCrashed(storage)
		c.PluginCrashed(pluginhost.Spec{Kind: plugin.Transport, Name: "http"})
		expect("")
		c.PluginCrashed(storage)
		expect(`The storage plugin "tsv" crashed or was killed 2 times`)
		time.Sleep(crashWindow)
		expect("")
	})
}
