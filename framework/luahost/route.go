package luahost

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// find gives the function that answers a request, and whether the payload may name an action instead. Without either, at
// is what else is known of the path. A function that is named like a method costs no look at the routes.
func (vm *VM) find(c *model.Call) (fn *lua.LFunction, acts bool, at routes.Match) {
	if c.Route == "" || c.Route == "/" {
		fn, acts = vm.handlers[c.Method], c.Method == "POST" && len(vm.actions) > 0
	}
	if fn == nil && !acts {
		at = vm.session.Routes.Match(c.Method, cmp.Or(c.Route, "/"))
		if at.Moved == "" {
			fn, _ = vm.handler(at.Pattern).(*lua.LFunction)
		}
	}
	return fn, acts, at
}

// lets reports whether a visitor may make a call. The kernel has asked that before, but of the version before this one if the
// script was saved while the call waited.
func (vm *VM) lets(c *model.Call) bool {
	if vm.public == nil {
		if vm.public, _ = vm.Access(); vm.public == nil { // if it has no meaning, publish says so
			vm.public = routes.Access{}
		}
	}
	return vm.session.Routes.Allows(c.Method, cmp.Or(c.Route, "/"), vm.public)
}

// handler gives what `route` got for a pattern; LNil if that is none.
func (vm *VM) handler(pattern string) lua.LValue {
	if vm.session.Handlers == nil {
		return lua.LNil
	}
	return vm.session.Handlers.RawGetString(pattern)
}

// withoutScript answers a request for which no function runs.
func (vm *VM) withoutScript(c *model.Call, at routes.Match) (model.Result, error) {
	if at.Moved != "" {
		to := at.Moved
		if c.RawQuery != "" {
			to += "?" + c.RawQuery
		}
		return model.Result{Status: http.StatusTemporaryRedirect, Header: []model.Field{{Name: "Location", Value: to}}}, nil
	}
	if text, ok := vm.handler(at.Pattern).(lua.LString); ok {
		return vm.session.Text(at.Pattern, text), nil
	}
	path := cmp.Or(c.Route, "/")
	methods := vm.methods(path)
	switch {
	case len(methods) == 0:
		return model.Result{}, model.NoSuchPath(path)
	case c.Method != "OPTIONS":
		return model.Result{}, vm.notAllowed(c, methods)
	}
	if access, err := vm.Access(); err == nil && !c.Caller.Has(id.RoleOperator) { // who learns of public methods alone
		if public := vm.session.Routes.Methods(path, access); len(public) > 0 {
			methods = public
		}
	}
	return model.Result{Status: http.StatusNoContent, Header: []model.Field{{Name: "Allow", Value: strings.Join(methods, ", ")}}}, nil
}

// Methods gives the HTTP methods that the object answers at "/", in a fixed order.
func (vm *VM) Methods() []string { return vm.methods("/") }

func (vm *VM) methods(path string) []string {
	list := vm.session.Routes.Methods(path, routes.Public)
	if list == nil && path == "/" && len(vm.session.Routes.Patterns) == 0 {
		return []string{"OPTIONS"} // of a script that answers nothing
	}
	return list
}

func (vm *VM) notAllowed(c *model.Call, methods []string) *errs.Error {
	what, method := "The object", c.Method
	if c.Route != "" && c.Route != "/" {
		what = strconv.Quote(textutil.Clip(c.Route, 64))
	}
	if !slices.Contains(routes.Methods, method) {
		method = "this method"
	}
	e := errs.New(errs.MethodNotAllowed, "", "%s does not answer %s; it answers %s.%s", what, method, strings.Join(methods, ", "), vm.elsewhere(c))
	if slices.Contains(methods, method) {
		e = errs.New(errs.MethodNotAllowed, "", "The object answers POST with an action only, one of: %s.",
			textutil.Clip(strings.Join(slices.Sorted(maps.Keys(vm.actions)), ", "), engine.MaxMessage/2))
	}
	e.Allow = methods
	return e
}

// elsewhere names the routes that have the method of a call, for operators.
func (vm *VM) elsewhere(c *model.Call) string {
	var found []string
	for _, pattern := range vm.session.Routes.Patterns {
		if c.Caller.Has(id.RoleOperator) && strings.HasPrefix(pattern, c.Method+" ") {
			found = append(found, pattern)
		}
	}
	if found == nil {
		return ""
	}
	return " There is " + textutil.Clip(strings.Join(found, ", "), engine.MaxMessage/2) + "."
}
