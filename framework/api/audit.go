package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/access/audit"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// auditAction returns the action under which the audit trail records the operation, or "" if the operation is not recorded.
func (op *operation) auditAction() string {
	if op.readOnly || strings.HasPrefix(op.pattern, http.MethodGet) {
		return op.action
	}
	return cmp.Or(op.action, op.pattern)
}

// auditTarget returns the part of a request's URL, other than the object ID, that identifies what the operation changes. This is either the
// required query parameter or the last path parameter.
func (x dispatcher) auditTarget(op *operation, query []model.Field) string {
	if op.required != "" {
		value, _ := lastField(query, op.required)
		return value
	}
	rest := strings.Replace(op.pattern, objectPath, "", 1)
	name, _, _ := strings.Cut(rest[strings.LastIndexByte(rest, '{')+1:], "}")
	return x.r.PathValue(name)
}

// actor returns the caller's name and how the caller was identified. The name is empty for an anonymous caller.
func (x *exchange) actor() (name, via string) {
	switch {
	case x.Session:
		return x.Token.Name, "session"
	case x.Token != nil:
		return x.Token.Name, "token"
	case x.Caller.Has(id.RoleOperator):
		return id.RoleOperator, "local"
	}
	return "", ""
}

// audited calls serve and records the result in the audit trail, even if serve panics. serve can add details to the entry through x.entry.
//
// Anonymous requests are not recorded because they change nothing and anyone can send them. A forwarded request is recorded by the station
// that produces the response.
func (x dispatcher) audited(e audit.Entry, serve func() (apitypes.Response, error)) (apitypes.Response, error) {
	e.Actor, e.Via = x.actor()
	e.RequestID = x.id
	if x.Client.IsValid() {
		e.Client = x.Client.String()
	}
	e.SetResult(&errs.Error{Kind: errs.Internal}) // remains after a panic
	x.entry = &e
	defer func() {
		if e.Actor != "" && !x.relayed {
			x.Audit.Local.Record(e)
		}
	}()
	response, err := serve()
	e.SetResult(err)
	return response, err
}

// auditPage is the default page size of /api/audit.
const auditPage = 100

// auditTrail serves GET /api/audit.
func (x auditHandler) auditTrail(ctx context.Context, _ id.Object, p args) (*apitypes.AuditPage, error) {
	q, err := auditQuery(p)
	if err != nil {
		return nil, err
	}
	page := x.Audit.Read(ctx, q)
	return &apitypes.AuditPage{
		Entries:         convertAll(page.Entries, toAuditEntry),
		Count:           len(page.Entries),
		NextCursor:      page.Next.String(),
		FollowCursor:    page.Follow.String(),
		MissingStations: page.Missing,
	}, nil
}

func auditQuery(p args) (q audit.Query, err error) {
	q = audit.Query{
		Actor:     p["actor"],
		Client:    p["client"],
		Action:    p["action"],
		Object:    id.Object(p["object"]),
		Target:    p["target"],
		Outcome:   audit.Outcome(p["outcome"]),
		RequestID: p["request_id"],
		Text:      p["q"],
		Oldest:    p["order"] == "asc",
		Limit:     p.number("limit", auditPage),
		Since:     parseTime(p["since"]),
		Until:     parseTime(p["until"]),
	}
	if q.Outcome != "" && !slices.Contains(audit.Outcomes, q.Outcome) {
		return q, errs.New(errs.Invalid, "bad_parameter", `The parameter "outcome" must be ok, denied, failed or unknown.`)
	}
	if len(q.Text) > audit.MaxText {
		return q, errs.New(errs.Invalid, "bad_parameter", `The parameter "q" must be at most %d bytes long.`, audit.MaxText)
	}
	if cursor, ok := p["cursor"]; ok {
		q.Cursor, err = audit.ParseCursor(cursor)
	}
	return q, err
}

func toAuditEntry(e *audit.Entry) apitypes.AuditEntry {
	return apitypes.AuditEntry{
		EntryID:   fmt.Sprintf("%s:%d", e.Station, e.Seq),
		Timestamp: apitypes.Time(e.Time),
		Actor:     e.Actor,
		Via:       e.Via,
		Client:    e.Client,
		Action:    e.Action,
		ObjectID:  e.Object,
		Target:    e.Target,
		Detail:    e.Detail,
		Outcome:   string(e.Outcome),
		Code:      e.Code,
		RequestID: e.RequestID,
		StationID: e.Station,
	}
}
