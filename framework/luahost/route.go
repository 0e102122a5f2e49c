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

// rootHandler is a global function such as GET, with the route that it stands for.
type rootHandler struct {
	fn      *lua.LFunction
	pattern string
}

// find returns the function that handles a request, and reports whether the payload may select an action instead. The route
// table is consulted only if neither a global method function nor an action applies.
func (vm *VM) find(c *model.Call) (fn *lua.LFunction, acts bool, at routes.Match) {
	if c.Route == "" || c.Route == "/" {
		root := vm.handlers[c.Method]
		fn, at.Pattern, acts = root.fn, root.pattern, c.Method == "POST" && len(vm.actions) > 0
	}
	if fn == nil && !acts {
		at = vm.runtime.Routes.Match(c.Method, cmp.Or(c.Route, "/"))
		if at.Moved == "" {
			fn, _ = vm.handler(at.Pattern).(*lua.LFunction)
		}
	}
	return fn, acts, at
}

// allowsVisitor reports whether a visitor may make the call. The kernel has already checked access, but that check used the
// previous version if a new version of the script was saved while the call was queued.
func (vm *VM) allowsVisitor(c *model.Call) bool {
	if vm.public == nil {
		vm.public, _ = vm.Access() // an invalid value is reported when the script is saved
		if vm.public == nil {
			vm.public = routes.Access{}
		}
	}
	return vm.runtime.Routes.Allows(c.Method, cmp.Or(c.Route, "/"), vm.public)
}

// handler returns the handler that `route` registered for pattern, or LNil.
func (vm *VM) handler(pattern string) lua.LValue {
	if vm.runtime.Handlers == nil {
		return lua.LNil
	}
	return vm.runtime.Handlers.RawGetString(pattern)
}

// withoutScript responds to a request that has no handler.
func (vm *VM) withoutScript(c *model.Call, at routes.Match) (model.Result, error) {
	if at.Moved != "" {
		to := c.Mount + at.Moved
		if c.RawQuery != "" {
			to += "?" + c.RawQuery
		}
		return model.Result{Status: http.StatusTemporaryRedirect, Header: []model.Field{{Name: "Location", Value: to}}}, nil
	}
	path := cmp.Or(c.Route, "/")
	methods := vm.methods(path)
	switch {
	case len(methods) == 0:
		return model.Result{}, model.NoSuchPath(path)
	case c.Method != "OPTIONS":
		return model.Result{}, vm.notAllowed(c, methods)
	}
	anonymous := c.Caller.User == "" && !c.Caller.Has(id.RoleOperator)
	if access, err := vm.Access(); err == nil && anonymous { // anonymous callers see only public methods
		if public := vm.runtime.Routes.Methods(path, access); len(public) > 0 {
			methods = public
		}
	}
	return model.Result{Status: http.StatusNoContent, Header: []model.Field{{Name: "Allow", Value: strings.Join(methods, ", ")}}}, nil
}

// Methods returns the HTTP methods that the object handles at "/", in a fixed order.
func (vm *VM) Methods() []string { return vm.methods("/") }

func (vm *VM) methods(path string) []string {
	list := vm.runtime.Routes.Methods(path, routes.Public)
	if list == nil && path == "/" && len(vm.runtime.Routes.Patterns) == 0 {
		return []string{"OPTIONS"} // the script has no handlers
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
	e := errs.New(errs.MethodNotAllowed, "", "%s does not support %s. Allowed methods: %s.%s",
		what, method, strings.Join(methods, ", "), vm.otherRoutes(c))
	if slices.Contains(methods, method) {
		e = errs.New(errs.MethodNotAllowed, "", "A POST to this object must specify one of these actions: %s.",
			textutil.Clip(strings.Join(slices.Sorted(maps.Keys(vm.actions)), ", "), engine.MaxMessage/2))
	}
	e.Allow = methods
	return e
}

// otherRoutes returns a hint that lists the routes registered for the call's HTTP method. Only operators see the hint.
func (vm *VM) otherRoutes(c *model.Call) string {
	var found []string
	for _, pattern := range vm.runtime.Routes.Patterns {
		if c.Caller.Has(id.RoleOperator) && strings.HasPrefix(pattern, c.Method+" ") {
			found = append(found, pattern)
		}
	}
	if found == nil {
		return ""
	}
	return " Other routes with this method: " + textutil.Clip(strings.Join(found, ", "), engine.MaxMessage/2) + "."
}
