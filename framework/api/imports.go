package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/services/dataedit"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// importHandler serves the steps of a dataedit.Import.
type importHandler struct{ historyHandler }

func (importHandler) bind(x *exchange, c *components) importHandler {
	return importHandler{historyHandler{}.bind(x, c)}
}

// decodeImport is like readJSON, which would take about a seventh of an import's CPU time.
func (x importHandler) decodeImport() (sent apitypes.ImportRequest, _ error) {
	body, err := x.req.readBody()
	if err != nil {
		return sent, err
	}
	rows := gjson.GetBytes(body, "rows")
	if rows.IsArray() && json.Valid(body) && utf8.Valid(body) {
		body = slices.Concat(body[:rows.Index], []byte("[]"), body[rows.Index+len(rows.Raw):])
	}
	if err := jsonFields(body, "import", &sent); err != nil {
		return sent, err
	}
	sent.Rows = nil // the field may be repeated
	for _, fields := range rows.ForEach {
		var row apitypes.ImportRow
		for name, v := range fields.ForEach {
			switch {
			case name.Str == "key":
				row.Key = strings.Clone(v.Str) // the state must not retain the whole body
			case name.Str == "value":
				row.Value = []byte(v.Raw)
			case name.Str == "line":
				row.Line = int(v.Num)
			case name.Str != "expires_at" || json.Unmarshal([]byte(v.Raw), &row.ExpiresAt) != nil:
				return sent, errs.New(errs.Invalid, "bad_json", "A row's field %q is unknown or invalid.", clip(name.Str))
			}
		}
		if len(sent.Rows) == apitypes.MaxImportRows {
			return sent, errs.New(errs.TooLarge, "", "Send at most %d rows in each request.", apitypes.MaxImportRows)
		}
		sent.Rows = append(sent.Rows, row)
	}
	return sent, nil
}

// readImport reads the request body, and validates its rows as storeValue does.
func (x importHandler) readImport(ctx context.Context, object id.Object) (*dataedit.Import, error) {
	served, err := x.Sources.Find(object)
	if err != nil {
		return nil, err
	}
	sent, err := x.decodeImport()
	if err != nil {
		return nil, err
	}
	if sent.Name == "" || len(sent.Name) > 64 {
		return nil, errs.New(errs.Invalid, "bad_parameter", `An import needs a "name" of 1 to 64 bytes.`)
	}
	declared, err := x.Sources.Access.Declared(ctx, served.Script) // this runs the script, which also declares `object.history`
	if err != nil {
		return nil, err
	}
	if declared.Err != nil { // its migrations are unknown
		return nil, declared.Err
	}
	im := &dataedit.Import{
		Kernel: x.Kernel, Object: object, Name: sent.Name, Operator: x.author().Operator, Overwrite: sent.Overwrite,
		Plan: dataedit.ImportPlan(sent.Plan), Offset: sent.Offset, Rows: make([]dataedit.ImportRow, len(sent.Rows)),
		Migrations: declared.Migrations, History: served.Script.History(),
	}
	convert, done := luahost.StateValues(served.Script.Limits)
	defer done()
	for i, r := range sent.Rows {
		row := &im.Rows[i]
		row.Key, row.Expires, row.Line = r.Key, time.Time(r.ExpiresAt), r.Line
		limit := served.Script.Limits.Key
		if !row.Expires.IsZero() {
			limit = min(limit, keyspace.MaxExpiring)
		}
		row.Value, err = convert(r.Value)
		if err := cmp.Or(checkKey(r.Key, limit), err); err != nil {
			return nil, row.Blame(err)
		}
	}
	return im, nil
}

// checkImport serves POST /api/objects/{id}/state/import/check.
func (x importHandler) checkImport(ctx context.Context, object id.Object, _ args) (*apitypes.ImportChecked, error) {
	im, err := x.readImport(ctx, object)
	if err != nil {
		return nil, err
	}
	if err := x.Backups.CheckFinished(ctx, object); err != nil {
		return nil, err
	}
	policy, _ := x.Sources.Instances.Policy(object.Script()) // readImport has loaded the script
	im.MustExist = policy != nil && policy.Create != ""
	err = im.Check(ctx, x.Deploy.UndoLimit())
	return &apitypes.ImportChecked{Plan: apitypes.ImportPlan(im.Plan)}, err
}

// beginImport serves POST /api/objects/{id}/state/import.
func (x importHandler) beginImport(ctx context.Context, object id.Object, p args) (*apitypes.ImportBegun, error) {
	im, err := x.readImport(ctx, object)
	if err != nil {
		return nil, err
	}
	if err := x.checkNoLoss(ctx, object); err != nil { // the undo would be refused
		return nil, err
	}
	r, err := im.Begin(ctx, func() (r dataedit.Reversal, err error) {
		undo := revertRequest{By: x.author(), object: object}
		r.RequestID, r.Command = undo.By.RequestID, undo.undoCommand()
		if im.Plan.Saves {
			r.Command, r.Caution, err = x.saveFirst(ctx, object, p.is("discard"))
		}
		return r, err
	})
	x.req.entry.Detail = fmt.Sprintf("keys to add: %d, to replace: %d", im.Plan.New, im.Plan.Replaced)
	return &apitypes.ImportBegun{Reverse: r.Command, Caution: r.Caution}, err
}

// saveFirst saves an object before an import, and returns the command that goes back to that moment.
func (x importHandler) saveFirst(ctx context.Context, object id.Object, discard bool) (command, caution string, _ error) {
	caution = fmt.Sprintf("That command also discards all other changes to %s since %s, so later writes are lost.",
		object, time.Now().UTC().Format(time.RFC3339))
	var saved string
	err := x.req.allow(deploy, object) // as for a migration, because the backups take disk space for a week
	if err == nil {
		saved, err = x.Backups.SaveObject(ctx, object)
	}
	switch {
	case saved != "":
		return "station restore --backup " + saved, caution, nil
	case err == nil: // the import creates the instance
		return "station rm " + string(object), caution, nil
	case errs.Is(err, errs.Busy):
		return "", "", err
	case discard:
		return "", "The data was not saved, so this import may be irreversible. " + errs.From(err).Text(), nil
	case retryable.Read(err):
		return "", "", errs.Wrap(errs.Unavailable, "api.saveFirst", err,
			"Nothing was imported, because the data could not be saved first. %s %s",
			errs.From(err).Text(), retryable.Advice)
	}
	return "", "", errs.New(errs.Conflict, "needs_discard", "Nothing was imported, because the data could not be saved first. %s "+
		"Fix that and try again, or pass --discard to import anyway.", errs.From(err).Text())
}

// importRows serves POST /api/objects/{id}/state/import/rows.
func (x importHandler) importRows(ctx context.Context, object id.Object, _ args) (*apitypes.ObjectConfirmation, error) {
	im, err := x.readImport(ctx, object)
	if err != nil {
		return nil, err
	}
	x.req.entry.Detail = textutil.Count(len(im.Rows), "row")
	return new(confirmObject(object, "Imported "+x.req.entry.Detail)), im.Store(ctx)
}
