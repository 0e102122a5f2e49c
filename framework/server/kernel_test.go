package server

import (
	"log/slog"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// What is wrong in a script is for those who may see the source. A fail is for everybody, and has neither line nor traceback.
func TestOutward(t *testing.T) {
	h := &Host{log: slog.New(slog.DiscardHandler)}
	for _, c := range []struct {
		kind  errs.Kind
		roles []string
		shown bool
		text  string
	}{
		{errs.Script, []string{id.RoleOperator}, true, "broken"}, {errs.Refused, []string{id.RoleOperator}, false, "broken"},
		{errs.Script, nil, false, "The object's script failed. Its log says why, under the request id r1."}, {errs.Refused, nil, false, "broken"},
	} {
		e := errs.New(c.kind, "", "broken")
		e.Line, e.Traceback = 7, "at 7"
		got := errs.From(h.outward(e, model.Call{RequestID: "r1", Caller: id.Caller{Roles: c.roles}}))
		if (got.Line == 7 && got.Traceback == "at 7") != c.shown || got.Kind != c.kind || got.Text() != c.text {
			t.Errorf("%v for roles %v: %+v; shown must be %v", c.kind, c.roles, got, c.shown)
		}
	}
}
