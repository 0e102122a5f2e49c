package instances

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// TestFailureOf checks an unfinished upgrade that has more failures than it names.
func TestFailureOf(t *testing.T) {
	u := Upgrade{Summary: Summary{Refused: 2, Refusals: []Refusal{{"cart:a", "broken"}}}, After: "cart:b"}
	for object, want := range map[id.Object]id.Object{"cart": "cart:a", "cart:a": "cart:a", "cart:b": "cart:b", "cart:c": ""} {
		if r, failed := u.FailureOf(object); failed != (want != "") || failed && r.Object != want {
			t.Errorf("FailureOf(%s) = %v, %t; want the failure of %q", object, r, failed, want)
		}
	}
}

func TestUpgradeWaitsForBusyInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for busy, wantFailure := range map[time.Duration]bool{outageWait / 2: false, 2 * outageWait: true} {
			m, began := &Manager{}, time.Now()
			m.at.upgrade = func(context.Context, id.Object, upgradeRequest) error {
				if time.Since(began) < busy {
					return errs.New(errs.Busy, "queue_timeout", "The call timed out.")
				}
				return nil
			}
			err := m.upgradeAtHome(t.Context(), "cart:a", upgradeRequest{}, began.Add(outageWait))
			if (err != nil) != wantFailure {
				t.Errorf("busy for %s: got error %v, want a failure: %t", busy, err, wantFailure)
			}
		}
	})
}
