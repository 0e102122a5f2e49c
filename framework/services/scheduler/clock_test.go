package scheduler

import (
	"testing"
	"time"
)

func TestSetBack(t *testing.T) {
	now := time.Now()
	for by, want := range map[time.Duration]bool{time.Hour: false, 0: false, -time.Second: false, -time.Hour: true} {
		if isSetBack(now, now.Add(by)) != want {
			t.Errorf("isSetBack after a change of %v: want %v", by, want)
		}
	}
}
