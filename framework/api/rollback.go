package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/id"
)

// rollbackAction is what the field "action" of a POST says to have the source rolled back.
const rollbackAction = "rollback"

// asksRollback reports whether a POST names the action: in its body or, where that names none, in its query.
func asksRollback(c *model.Call) bool {
	if c.Method != http.MethodPost {
		return false
	}
	if action, ok := lastField(c.Form, "action"); ok {
		return action == rollbackAction
	}
	inQuery, _ := lastField(c.Query, "action")
	asked := inQuery == rollbackAction
	if !isJSON(c.Type) || !asked && !bytes.Contains(c.Body, []byte(rollbackAction)) && !bytes.Contains(c.Body, []byte(`\u`)) {
		return asked // most bodies need not be decoded
	}
	var body map[string]json.RawMessage
	if json.Unmarshal(withoutMark(c.Body), &body) != nil || body["action"] == nil {
		return asked
	}
	var action string // stays empty for a null
	return json.Unmarshal(body["action"], &action) == nil && action == rollbackAction
}

// rollback answers the action. What is not in the body counts where it is in the query.
func (x *exchange) rollback(object id.Object, c *model.Call) error {
	if err := x.unconditional("If-None-Match"); err != nil {
		return err
	}
	said := map[string]string{}
	for _, f := range slices.Concat(c.Query, c.Form) {
		said[f.Name] = f.Value
	}
	sent := struct {
		Version json.Number `json:"version_id"` // a string of digits too
		Author  string      `json:"author"`
		Message string      `json:"message"`
	}{json.Number(said["version_id"]), said["author"], said["message"]}
	if isJSON(c.Type) {
		if err := jsonFields(c.Body, "rollback", &sent); err != nil {
			return err
		}
	}
	version, err := versionNumber(sent.Version.String())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(x.r.Context()), callTime)
	defer cancel()
	match, err := x.ifMatch(ctx, object)
	if err != nil {
		return err
	}
	done, err := x.Sources.Rollback(ctx, sources.Publication{Object: object, Author: sent.Author, Message: sent.Message, IfMatch: match}, version)
	if err == nil {
		x.setETag(done.Hash)
		x.sendJSON(http.StatusOK, fields{
			"status", "ok", "message", fmt.Sprintf("Rolled back to version %d", version), "version_id", version, "new_version_id", done.Version, "object_id", object,
		})
	}
	return err
}
