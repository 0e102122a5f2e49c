package kernel

import (
	"encoding/json"
	"log/slog"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// How many failures of scripts the station's log tells in a second: those of one object do not hide
// others. The logs of the objects have all of them.
const (
	maxFailures       = 100
	maxObjectFailures = 10 // of one object
)

// logFailure adds the entry that tells people why a call failed, where the
// script ran at all.
func (tx *transaction) logFailure(err error) {
	switch errs.KindOf(err) {
	case errs.Refused, errs.Script, errs.Limit, errs.Timeout:
	default:
		return
	}
	e := errs.From(err)
	fields := map[string]any{"code": e.CodeOf()}
	level := storage.Error
	if e.Kind == errs.Refused {
		level = storage.Warning
		fields["status"] = e.HTTPStatus()
	} else {
		tx.reportFailure(e)
	}
	if e.Traceback != "" {
		fields["traceback"] = e.Traceback
	}
	if e.Line > 0 {
		fields["line"] = e.Line
	}
	encoded, encErr := json.Marshal(fields)
	if encErr == nil {
		encErr = tx.append(level, e.Text(), encoded)
	}
	if encErr != nil {
		tx.o.d.Log.Error("a failure could not be logged", "object", tx.o.id, "error", encErr)
	}
}

// reportFailure shows in the station's log that a script failed, since its author may look nowhere else.
func (tx *transaction) reportFailure(e *errs.Error) {
	o := tx.o
	if o.failureLogLimit == nil {
		o.failureLogLimit = rate.NewLimiter(maxObjectFailures, maxObjectFailures)
	}
	if !o.failureLogLimit.Allow() || !o.d.failureLogLimit.Allow() {
		return
	}
	args := []any{slog.Any("object", o.id), slog.String("request_id", tx.requestID), slog.String("code", e.CodeOf()), slog.String("error", e.Text())}
	if e.Traceback != "" {
		args = append(args, slog.String("traceback", e.Traceback))
	}
	o.d.Log.Error("script failed", args...)
}
