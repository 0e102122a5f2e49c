package scripttest

import (
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Report holds the test results of one script.
type Report struct {
	Object id.Object
	Tests  []Result // in the order in which they ran

	Warnings []model.Warning // not set by Run
}

// Count returns the number of tests with the given outcome.
func (r Report) Count(o Outcome) int {
	n := 0
	for i := range r.Tests {
		if r.Tests[i].Outcome == o {
			n++
		}
	}
	return n
}

// Outcome is how a test ended.
type Outcome string

// Possible test outcomes.
const (
	Passed  Outcome = "passed"
	Failed  Outcome = "failed"
	Skipped Outcome = "skipped"
)

// Result is the result of one test.
type Result struct {
	Name      string
	Outcome   Outcome
	Reason    string // why the test failed or was skipped
	Code      string // error code of a failed test
	Line      int    // line of the failure; 0 if the failure occurred outside the script
	Traceback string
	Duration  time.Duration   // excludes loading the script
	Log       []storage.Entry // log entries, oldest first; a long log is truncated at the start
	Omitted   int             // number of entries dropped from the beginning of Log
}
