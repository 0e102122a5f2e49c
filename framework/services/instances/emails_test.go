package instances

import (
	"testing"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// TestEmailBudget checks that a bucket refills, and that returning recipients never fills it beyond its size.
func TestEmailBudget(t *testing.T) {
	var e emailBudget
	e.fullAt, _ = lru.New[emailBucket, time.Time](1)
	bucket, now := []emailBucket{{perHour: 70}}, time.Now()
	takeAll := func(want int) (cancel func()) {
		t.Helper()
		if _, err := e.reserve(bucket, want+1, now); err == nil {
			t.Fatalf("the bucket has more than %d recipients", want)
		}
		cancel, err := e.reserve(bucket, want, now)
		if err != nil {
			t.Fatal(err)
		}
		return cancel
	}
	takeAll(70)()
	takeAll(70)
	now = now.Add(30 * time.Minute)
	cancel := takeAll(35)
	now = now.Add(2 * time.Hour)
	cancel()
	takeAll(70)
}
