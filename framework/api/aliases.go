package api

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/dbbasic/station/framework/access/audit"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// This file maps the requests in docs/reference/http/aliases.md onto the operations in routes.go.
// Do not add aliases: each alias flag reserves a query parameter that scripts can then no longer use.

// pathAliases maps the older paths to the current ones.
var pathAliases = map[string]string{
	"/objects":          "/api/objects",
	"/cluster/info":     "/api/cluster/info",
	"/cluster/stations": "/api/cluster/stations",
	"/cluster/migrate":  "/api/cluster/move",
}

// flagAlias is a query parameter of /objects/{id} that selects an operation instead of calling the object.
type flagAlias struct {
	method    string // GET includes HEAD; with any other method the parameter reaches the script
	flag      string
	pathValue string // the path parameter that receives the flag's value; if empty, the value must be "true"
	pattern   string // the pattern of the selected operation
}

var flagAliases = []flagAlias{
	{method: "GET", flag: "source", pattern: "GET /api/objects/{id}/source"},
	{method: "PUT", flag: "source", pattern: "PUT /api/objects/{id}/source"},
	{method: "GET", flag: "versions", pattern: "GET /api/objects/{id}/versions"},
	{method: "GET", flag: "version", pathValue: "n", pattern: "GET /api/objects/{id}/versions/{n}"},
	{method: "GET", flag: "metadata", pattern: "GET /api/objects/{id}"},
	{method: "GET", flag: "state", pattern: "GET /api/objects/{id}/state"},
	{method: "GET", flag: "logs", pattern: "GET /api/objects/{id}/logs"},
	{method: "GET", flag: "files", pattern: "GET /api/objects/{id}/files"},
	{method: "GET", flag: "file", pathValue: "name", pattern: "GET /api/objects/{id}/files/{name}"},
	{method: "GET", flag: "status", pattern: "GET /api/objects/{id}/status"},
	{method: "GET", flag: "test", pattern: "POST /api/objects/{id}/test"},
}

// hasAliases reports whether a call is for /objects/{id} itself. The routes below that path and on a site receive every parameter.
func (x *exchange) hasAliases() bool { return x.Site == "" && x.routePath() == "/" }

// IsAliasFlag reports whether a query parameter of /objects/{id} selects an API operation, so that it never reaches the script.
func IsAliasFlag(method, name, value string) bool {
	alias, _ := findFlagAlias(method, []model.Field{{Name: name, Value: value}}) // a single flag cannot cause a conflict
	return alias != nil
}

// findFlagAlias returns the alias that a query selects, or nil. If a parameter is repeated, the last value wins.
// It returns errs.Invalid if the query selects two aliases.
func findFlagAlias(method string, query []model.Field) (*flagAlias, error) {
	if len(query) == 0 {
		return nil, nil
	}
	if method == http.MethodHead {
		method = http.MethodGet
	}
	var found *flagAlias
	for i := range flagAliases {
		alias := &flagAliases[i]
		value, sent := lastField(query, alias.flag)
		if !sent || alias.method != method || alias.pathValue == "" && value != "true" {
			continue
		}
		if found != nil {
			return nil, errs.New(errs.Invalid, "bad_parameter", "The parameters %q and %q cannot be used together.", found.flag, alias.flag)
		}
		found = alias
	}
	return found, nil
}

// runAlias serves the alias's operation with the rest of the query.
func (x dispatcher) runAlias(alias *flagAlias, object id.Object, station id.Station, query []model.Field) error {
	if alias.pathValue != "" {
		value, _ := lastField(query, alias.flag)
		x.r.SetPathValue(alias.pathValue, value)
	}
	query = slices.DeleteFunc(query, func(f model.Field) bool { return f.Name == alias.flag })
	i := slices.IndexFunc(operations, func(op operation) bool { return op.pattern == alias.pattern })
	r := &route{ops: map[string]*operation{x.r.Method: &operations[i]}}
	return x.run(r, object, station, query)
}

// rollbackAction is the value of the field "action" that turns an operator's POST to /objects/{id} into a rollback.
const rollbackAction = "rollback"

// isRollbackAction reports whether a POST has the rollback action in its body or, if the body has no action, in its query.
func isRollbackAction(c *model.Call) bool {
	if c.Method != http.MethodPost {
		return false
	}
	if action, ok := lastField(c.Form, "action"); ok {
		return action == rollbackAction
	}
	inQuery, _ := lastField(c.Query, "action")
	queryMatches := inQuery == rollbackAction
	if !isJSON(c.Type) || !queryMatches && !bytes.Contains(c.Body, []byte(rollbackAction)) && !bytes.Contains(c.Body, []byte(`\u`)) {
		return queryMatches // avoids decoding most bodies
	}
	var body map[string]json.RawMessage
	if json.Unmarshal(trimBOM(c.Body), &body) != nil || body["action"] == nil {
		return queryMatches
	}
	var action string // stays empty for a null
	return json.Unmarshal(body["action"], &action) == nil && action == rollbackAction
}

// rollbackAlias serves the rollback action. Fields in the body override those in the query.
func (x dispatcher) rollbackAlias(object id.Object, c *model.Call) error {
	values := map[string]string{}
	for _, f := range slices.Concat(c.Query, c.Form) {
		values[f.Name] = f.Value
	}
	request := apitypes.RollbackRequest{
		VersionID: json.Number(values["version_id"]),
		Message:   values["message"],
		Force:     values["force"] == "true",
	}
	if isJSON(c.Type) {
		if err := jsonFields(c.Body, "rollback", &request); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(x.r.Context()), x.operationTimeout())
	defer cancel()
	response, err := x.audited(audit.Entry{Action: rollbackAuditAction, Object: object}, func() (apitypes.Response, error) {
		return sourceHandler{}.bind(x.exchange, x.components).rollbackTo(ctx, object, request)
	})
	if err == nil {
		x.sendJSON(http.StatusOK, response)
	}
	return err
}
