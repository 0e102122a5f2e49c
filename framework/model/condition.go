package model

import (
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Condition is the set of reasons for which an object refuses changes. The kernel's methods that change an object take
// the reasons that the caller overrides, which is Normal unless the change is a repair or mere bookkeeping.
type Condition uint8

const (
	// Normal means that the object accepts changes.
	Normal Condition = 0
	// Frozen means that the object is being saved, restored or renamed, which would discard a change.
	Frozen Condition = 1 << 0
	// LostState means that storage has lost some of the object's keys, and the operator has not accepted that.
	LostState Condition = 1 << 1

	// AnyCondition overrides all reasons.
	AnyCondition = Frozen | LostState
)

// Has reports whether c includes a reason.
func (c Condition) Has(reason Condition) bool { return c&reason != 0 }

// Except returns c without the given reasons.
func (c Condition) Except(reasons Condition) Condition { return c &^ reasons }

// Err returns the refusal of an object that is in this condition, or nil if c is Normal. The error is an
// errs.Unavailable with the code Restoring or StateLost. A freeze comes first, because it may be the repair.
func (c Condition) Err(object id.Object) error {
	switch {
	case c.Has(Frozen):
		const format = "The object %q is being restored or saved. Nothing was changed. Try again later."
		return errs.New(errs.Unavailable, Restoring, format, object).WithRetryAfter(5 * time.Second)
	case c.Has(LostState):
		return errs.New(errs.Unavailable, StateLost, "The object %q has lost data, "+
			"and accepts no changes until its operator has repaired it. Nothing was changed.", object)
	}
	return nil
}
