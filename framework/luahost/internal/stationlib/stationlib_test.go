package stationlib

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestTimesKeepMilliseconds checks that a time in any year survives a round trip with millisecond precision.
func TestTimesKeepMilliseconds(t *testing.T) {
	const form = "2006-01-02T15:04:05.000Z"
	rapid.Check(t, func(t *rapid.T) {
		at := time.UnixMilli(rapid.Int64Range(-62167219200_000, 253402300799_999).Draw(t, "milliseconds"))
		text := at.UTC().Format(form)
		read, err := parseTime(text, time.UTC)
		if back, in := timeOf(Seconds(read)); err != nil || !in || back.UTC().Format(form) != text {
			t.Fatalf("got %v, want %s", back, text)
		}
	})
}
