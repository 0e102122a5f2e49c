//go:build soak

package backups_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// The tests in this file wait for the station's own timers, which take a minute or more.

// TestLostRequest checks that an upload that never gets a response is sent again.
func TestLostRequest(t *testing.T) {
	t.Parallel()
	s := protectedServer(t)
	s.s3.Inject(stationtest.S3Faults{Drop: stationtest.AllRequests})
	s.note("delayed")
	time.Sleep(time.Minute)
	s.awaitHealth(`"kind":"backup_lag","state":"critical"`)
	s.s3.Heal()
	s.lose()
	s.wantRecoverable("delayed")
}

func TestRunningStationNoticesRival(t *testing.T) {
	t.Parallel()
	s := protectedServer(t)
	s.recovered("--take-over").shipNote("rival")
	for i := range 60 {
		s.note(fmt.Sprint(i))
		time.Sleep(time.Second)
	}
	s.awaitHealth(backupsPaused)
}

func TestIdleStationMakesNoRequests(t *testing.T) {
	t.Parallel()
	s := protectedServer(t)
	s.shipNote("last")
	time.Sleep(75 * time.Second) // the last write causes one more search for a rival
	s.s3.ResetRequests()
	for range 70 {
		s.wantNotes("last")
		s.health()
		time.Sleep(time.Second)
	}
	if got := s.s3.Requests(stationtest.AllRequests); len(got) > 0 {
		t.Errorf("reads caused requests: %v", got)
	}
}

func TestPiecesExpireWithTheirBackups(t *testing.T) {
	t.Parallel()
	s := protectedServer(t, `every = "1m"`, `keep = "1m"`)
	ofOldStream := s.shipNote("first")
	s.crash()
	ofThisStream := s.start().shipNote("second")
	expired := now()
	time.Sleep(time.Minute)
	s.run("station backup create")
	needed := s.shipNote("third")
	kept := now()
	s.note("fourth")
	s.run("station backup create")

	keys := inspectBucket(t, s.s3, "ls")
	wantNoText(t, keys, ofOldStream, ofThisStream)
	wantText(t, keys, needed)
	s.wantRecoverable("first second third", "--at", kept)
	emptyServer(t, s.s3).failToRecover(s.s3.Destination, "--at", expired)
}

func TestEmptiedBucketIsFilledAgain(t *testing.T) {
	t.Parallel()
	s := protectedServer(t)
	inspectBucket(t, s.s3, "delete")
	s.s3.ResetRequests()
	s.shipNote("after")
	time.Sleep(time.Minute)
	awaitRequests(t, s.s3, stationtest.PackUploads, 1)
	s.lose()
	s.wantRecoverable("after")
}
