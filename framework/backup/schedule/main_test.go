package schedule

import (
	"os"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// Each backup waits for the next full second, so many tests can run at once.
func TestMain(m *testing.M) { os.Exit(testenv.Main(m, 32)) }
