package kernel

import (
	"encoding/json"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// These constants limit how many script failures per second are written to the station's log. The per-object limit
// keeps one object from crowding out the others. Each object's own log records all of its failures.
const (
	maxFailures       = 100
	maxObjectFailures = 10 // per object
)

// logFailure logs why a call failed, provided that the script was started.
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
		tx.o.d.Log.Error("cannot log a script failure", "object", tx.o.id, "error", encErr)
	}
	if level == storage.Error {
		tx.task.logged = tx.entries
	}
}

// copyLog passes the log entries of an instance's call, which ended with err, to Options.CopyLog.
func (d *Dispatcher) copyLog(t *task, err error) {
	if len(t.logged) > 0 && t.call.Object.IsInstance() && d.CopyLog != nil {
		d.CopyLog(t.event(err, time.Time{}))
	}
}

// reportFailure writes a script failure to the station's log, which may be the only log that the script's author reads.
func (tx *transaction) reportFailure(e *errs.Error) {
	o := tx.o
	if o.failureLogLimit == nil {
		o.failureLogLimit = rate.NewLimiter(maxObjectFailures, maxObjectFailures)
	}
	if !o.failureLogLimit.Allow() || !o.d.failureLogLimit.Allow() {
		return
	}
	args := []any{
		slog.Any("object", o.id),
		slog.String("request_id", tx.requestID),
		slog.String("code", e.CodeOf()),
		slog.String("error", e.Text()),
	}
	if e.Traceback != "" {
		args = append(args, slog.String("traceback", e.Traceback))
	}
	o.d.Log.Error("script failed", args...)
}
