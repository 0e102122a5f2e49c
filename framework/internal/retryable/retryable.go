// Package retryable defines which errors allow another attempt, with one policy for each kind of work. No policy retries a nil error.
package retryable

import (
	"slices"

	"github.com/dbbasic/station/sdk/errs"
)

// Advice ends a message to an operator about an error for which Read is true.
const Advice = `Try again shortly. If this continues, run "station health".`

// Read reports whether a read may succeed later, because its source was unreachable, overloaded or slow.
func Read(err error) bool { return isAny(err, errs.Unavailable, errs.Unknown, errs.Busy, errs.Timeout) }

// Storage reports whether an idempotent storage operation may succeed once storage has restarted.
func Storage(err error) bool { return isAny(err, errs.Unavailable, errs.Unknown, errs.OutOfSequence) }

// Run reports whether a job or a migration batch failed because of the station rather than the script. A timeout counts against the script.
func Run(err error) bool { return Storage(err) || isAny(err, errs.Busy, errs.Fenced) }

func isAny(err error, kinds ...errs.Kind) bool { return slices.Contains(kinds, errs.KindOf(err)) }
