package scripttest

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Report is what became of the tests of an object's script.
type Report struct {
	Object id.Object
	Tests  []Result // in the order in which they ran
}

// Count says how many tests ended so.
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

// The outcomes.
const (
	Passed  Outcome = "passed"
	Failed  Outcome = "failed"
	Skipped Outcome = "skipped"
)

// Result is what became of one test.
type Result struct {
	Name      string
	Outcome   Outcome
	Reason    string // why it failed, or what it gave as the reason to be skipped
	Code      string // of the error of a test that failed
	Line      int    // where it failed; 0 if that is no line of the script
	Traceback string
	Duration  time.Duration   // of the test alone, without the load of the script
	Log       []storage.Entry // what it logged, oldest first; of a long log the end
	Omitted   int             // entries before those of Log
}
