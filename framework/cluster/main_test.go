package cluster

import (
	"os"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) {
	parallel := 16
	if testenv.Race { // with more, the slowed TLS handshakes exceed peerTimeout on a busy machine
		parallel = 4
	}
	os.Exit(testenv.Main(m, parallel))
}
