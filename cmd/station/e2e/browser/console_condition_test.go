//go:build browser

package browser_test

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/services/losses"
)

// TestConsoleCondition checks that an object's page shows that it has lost state, for as long as that is true.
func TestConsoleCondition(t *testing.T) {
	t.Parallel()
	work := stationtest.WorkDirWith(t, "shop", "function GET() return state.all() end")
	const inherited = `[{"Object": "shop", "Since": "2027-01-02T10:00:00Z", "What": "a line is damaged", "State": true}]`
	data := filepath.Join(work, "data")
	if err := errors.Join(os.Mkdir(data, 0o700), stationtest.WriteNew(filepath.Join(data, losses.FileName), inherited)); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	o := newOperator(t, s.URL)
	o.open("o/shop/state")
	o.waitForText("This object has lost state.")
	o.waitForText("station accept-loss shop")
	o.checkAccessibility()
	s.Fetch(http.MethodDelete, "/api/losses?object=shop", nil, http.StatusOK)
	o.waitForNoText("This object has lost state.")
	s.Shutdown()
}
