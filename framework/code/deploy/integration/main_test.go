package integration_test

import (
	"os"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Main(m, 16)) }
