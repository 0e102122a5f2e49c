package storagetsv

import (
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestConformanceThroughGRPC(t *testing.T) {
	testenv.Checks(t, 3, checks)
	storagetest.Run(t, storagetest.ThroughGRPC(func(t *testing.T) storage.Storage { return newStore(t) }))
}
