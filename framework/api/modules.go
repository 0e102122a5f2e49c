package api

import (
	"context"
	"fmt"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// modules serves GET /api/modules.
func (x sourceHandler) modules(context.Context, id.Object, args) (*apitypes.ModuleList, error) {
	all := x.Sources.Modules(x.req.scope())
	return &apitypes.ModuleList{Modules: convertAll(all, toModule), Count: len(all)}, nil
}

func toModule(m *sources.Module) apitypes.Module {
	users := convertAll(m.Users[:min(len(m.Users), sources.MaxCounted)], func(u *sources.User) apitypes.ModuleUser {
		return apitypes.ModuleUser{ObjectID: u.Object, ModuleVersion: u.Version}
	})
	return apitypes.Module{ObjectID: m.Object, Script: toScript(&m.Source), UserCount: len(m.Users), Users: users}
}

// allowSourceChange prevents a token that is limited to specific objects from changing a module, because any object may use the module.
func (x sourceHandler) allowSourceChange(object id.Object) error {
	if x.req.scope() == "" || !sources.IsModule(object) {
		return nil
	}
	return errs.New(errs.Forbidden, "out_of_scope",
		"A change to the module %q can affect any object, but the token %q is limited to the objects %q.",
		object, x.req.Token.Name, x.req.Token.Only)
}

// relinked returns the part of a confirmation message that says how many objects were relinked to the new version of a module.
func relinked(done sources.Published) string {
	switch done.Relinked {
	case 0:
		return ""
	case 1:
		return " in 1 object"
	}
	return fmt.Sprintf(" in %d objects", done.Relinked)
}
