package scheduler

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/outgoing"
)

// TestOutcomes checks which series of attempts are reported: s succeeds, f fails permanently, and r will be retried.
func TestOutcomes(t *testing.T) {
	now := time.Now()
	job := &jobs.Job{Send: &outgoing.Request{URL: outgoing.Plain("https://ada:secret@api.example/v1?key=secret")}}
	for series, want := range map[string]int{
		"ff": 0, "fff": 3, "rrrr": 0, "sssssssssf": 0, "sssfff": 0, "ssfff": 3,
		strings.Repeat("s", 100) + "ffffff": 6, strings.Repeat("f", 100) + "sssss": 0,
	} {
		o := &New(Options{}).outcomes
		for _, attempt := range series {
			switch attempt {
			case 's':
				o.add(now, "a:x", job, nil, 200, nil)
			case 'f':
				o.add(now, "a:y", job, &jobs.Job{GaveUp: true}, 401, errors.New("refused"))
			case 'r':
				o.add(now, "a:y", job, job, 503, errors.New("busy"))
			}
		}
		total := min(len(series), keptOutcomes)
		expected := FailingSends{Script: "a", Failed: want, Total: total, Since: now, Host: "api.example", Status: 401}
		got := o.failing(now)
		if len(got) != min(want, 1) || want > 0 && got[0] != expected {
			t.Errorf("%s: got %+v, want %d failures", series, got, want)
		}
		if got = o.failing(now.Add(outcomeTime + time.Second)); len(got) > 0 || len(o.of) > 0 {
			t.Errorf("%s: old outcomes still count: %+v", series, got)
		}
	}
}
