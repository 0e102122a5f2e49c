package archives_test

import (
	"os"
	"testing"

	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Main(m, 16)) }

type (
	fixture = workspacetest.Station
	hook    = workspacetest.Hook
)

// Short names for the helpers that most tests use.
var (
	callsAny         = workspacetest.CallsAny
	expectAll        = workspacetest.ExpectAll
	exports          = workspacetest.Exports
	newServer        = workspacetest.NewServer
	newWorkspace     = workspacetest.New
	returns          = workspacetest.Returns
	serverCluster    = workspacetest.NewServerCluster
	workspaceCluster = workspacetest.NewCluster
)
