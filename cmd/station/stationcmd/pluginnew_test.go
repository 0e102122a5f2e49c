package stationcmd

import (
	"strings"
	"testing"
)

func TestPluginRequiresTheRelease(t *testing.T) {
	t.Cleanup(func() { releaseVersion = "" })
	for release, want := range map[string]string{"v0.3.0": "v0.3.0", "v0.3.1-dev.g1234567": "v0.0.0", "": "v0.0.0"} {
		releaseVersion = release
		module, err := pluginModule("extension-tickets", "")
		if err != nil || !strings.HasSuffix(module, " "+want+"\n") {
			t.Errorf("release %q: got %q and error %v, want a module that requires %s", release, module, err, want)
		}
	}
}
