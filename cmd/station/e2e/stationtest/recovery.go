package stationtest

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

var recoveredAsOf = regexp.MustCompile(`(?m)^Recovered the station as of (\S+)\.$`)

// TakeOver runs "station recover --take-over" in dir, without restic's cache, and returns the time that the command prints.
func (s *S3) TakeOver(t *testing.T, dir string, flags ...string) time.Time {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*Patience)
	defer cancel()
	cmd := s.recoverCommand(ctx, t, dir, append([]string{s.Destination, "--take-over", "--yes"}, flags...))
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	t.Logf("%v:\n%s", cmd.Args[1:], out)
	match := recoveredAsOf.FindSubmatch(out)
	if err != nil || match == nil {
		t.Fatalf("the recovery failed or printed no time: %v", err)
	}
	recovered, err := time.Parse(time.RFC3339Nano, string(match[1]))
	if err != nil {
		t.Fatal(err)
	}
	return recovered
}

// AwaitRecoverable waits until the station reports that all changes before the given time can be recovered. Clients may keep writing.
func (r *Process) AwaitRecoverable(t *testing.T, until time.Time) {
	t.Helper()
	testenv.Eventually(t, "the changes are in the bucket", func() error {
		var status struct {
			Continuous struct {
				Protected bool
				Lag       float64 `json:"lag_seconds"`
			}
		}
		elapsed := time.Since(until)
		response := Get(t.Context(), OneShotClient(), r.URL+"/api/backups/status")
		err := json.Unmarshal([]byte(response.Body), &status)
		if err != nil || !status.Continuous.Protected || status.Continuous.Lag > elapsed.Seconds() {
			return fmt.Errorf("the backup status is %d %s", response.Status, response.Body)
		}
		return nil
	})
}
