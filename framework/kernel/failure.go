package kernel

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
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
	if tx.o.id.IsInstance() && tx.task != nil && level == storage.Error {
		fields["instance"] = tx.o.id.Name()
		tx.task.failure = &failure{e.Text(), fields}
	}
}

// failure is an instance's script error, for the log of its script.
type failure struct {
	message string
	fields  map[string]any
}

// logInScript copies an instance's failure to its script's log, which the script's author reads, and which exists even if the instance
// does not.
func (d *Dispatcher) logInScript(t *task) {
	if t.failure == nil || d.dryRun != nil {
		return
	}
	log := d.LogFailure
	if d.Shards != nil {
		log = d.Scripts.LogFailure
	}
	t.failure.fields["in_instance_log"] = t.logStored
	fields, err := json.Marshal(t.failure.fields)
	if err == nil {
		f := InstanceFailure{RequestID: t.call.RequestID, Version: t.source.Version, Message: t.failure.message, Fields: fields}
		err = log(context.WithoutCancel(t.ctx), t.call.Object.Script(), f)
	}
	if err != nil {
		d.Log.Debug("cannot copy an instance's failure to its script's log", "object", t.call.Object, "error", err)
	}
}

// InstanceFailure is the log entry of an instance's failed call, or a warning or an error that the instance logged.
type InstanceFailure struct {
	RequestID string
	Version   uint64
	Level     storage.Level // storage.Error if empty
	Message   string
	Fields    []byte
}

// LogFailure writes an instance's failure to the log of its script, which must run on this station.
func (d *Dispatcher) LogFailure(ctx context.Context, script id.Object, f InstanceFailure) error {
	return d.runInternal(ctx, script, func(_ context.Context, o *object) (*pending, error) {
		if !o.isOpen() {
			return nil, model.MovingError(o.id)
		}
		tx := &transaction{o: o, requestID: f.RequestID, source: f.Version}
		if err := cmp.Or(o.checkService(), tx.append(cmp.Or(f.Level, storage.Error), f.Message, f.Fields)); err != nil {
			return nil, err
		}
		return tx.save()
	})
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
