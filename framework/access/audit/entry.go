// Package audit keeps the audit trail, which records who changed code, data, tokens or the cluster. Each station stores the
// entries for the changes that it made itself (Trail), and a read merges the entries of all stations (Reader). The package knows
// nothing about HTTP.
package audit

import (
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Entry describes one change, or one attempt to make a change. It must not contain values, request bodies or secrets.
type Entry struct {
	// Trail.Record sets the following fields.
	Seq     int64      `json:"seq"` // Time in Unix microseconds, raised if necessary so that it increases on each station
	Time    time.Time  `json:"time"`
	Station id.Station `json:"station"`

	Actor     string    `json:"actor"`           // a token's name, id.RoleOperator or token.StationName
	Via       string    `json:"via"`             // "token", "session", "local" or "file"
	Client    string    `json:"client,omitzero"` // IP address; empty for a Unix socket or a file
	Action    string    `json:"action"`          // such as "state.set"
	Object    id.Object `json:"object,omitzero"`
	Target    string    `json:"target,omitzero"` // name of the key, file, job, token, station or conflict
	Detail    string    `json:"detail,omitzero"` // such as "version 3"
	Outcome   Outcome   `json:"outcome"`
	Code      string    `json:"code,omitzero"` // error code, unless Outcome is OK
	RequestID string    `json:"request_id,omitzero"`
}

// Outcome is the result of an attempted change.
type Outcome string

// The outcomes.
const (
	OK      Outcome = "ok"
	Denied  Outcome = "denied"  // the actor lacked the right
	Failed  Outcome = "failed"  // the request was invalid or could not be carried out
	Unknown Outcome = "unknown" // the change might have been made
)

// Outcomes lists all outcomes.
var Outcomes = []Outcome{OK, Denied, Failed, Unknown}

// SetResult sets Outcome and Code from the error that the attempt returned, which may be nil.
func (e *Entry) SetResult(err error) {
	if err == nil {
		e.Outcome, e.Code = OK, ""
		return
	}
	cause := errs.From(err)
	e.Code = cause.CodeOf()
	switch cause.Kind {
	case errs.Forbidden, errs.Unauthorized:
		e.Outcome = Denied
	case errs.Unknown, errs.Timeout, errs.Peer, errs.Internal:
		e.Outcome = Unknown
	default:
		e.Outcome = Failed
	}
}
