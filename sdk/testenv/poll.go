package testenv

import (
	"errors"
	"testing"
	"time"
)

var errNotYet = errors.New("the condition is still false")

// Until polls ok until it returns true, and returns how long that took. It fails the test after Patience. The what argument completes
// the sentence "waiting until".
func Until(t testing.TB, what string, ok func() bool) time.Duration {
	t.Helper()
	return Eventually(t, what, func() error {
		if !ok() {
			return errNotYet
		}
		return nil
	})
}

// Eventually is like Until, but polls until try returns nil. The failure message includes the last error.
func Eventually(t testing.TB, what string, try func() error) time.Duration {
	t.Helper()
	began := time.Now()
	for err := try(); err != nil; err = try() {
		if time.Since(began) > Patience {
			t.Fatalf("timed out after %v waiting until %s: %v", Patience, what, err)
		}
		Backoff(began)
	}
	return time.Since(began)
}

// Backoff sleeps for an eighth of the time since a wait began, but for at least 1 ms and at most 100 ms, so that polling does not slow
// down the code under test. It is for loops that have no testing.TB.
func Backoff(since time.Time) {
	time.Sleep(min(max(time.Since(since)/8, time.Millisecond), 100*time.Millisecond))
}
