package sites

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Access reads the declarations of scripts, and uses them to decide who may call an object and see its errors.
type Access struct {
	// Find returns an error if the object is not listed. For an instance, which need not exist, it returns the entry of the script.
	Find   func(id.Object) (Object, error)
	Kernel *kernel.Dispatcher
	Log    *slog.Logger
}

// Object holds what is known about an object without loading its script.
type Object struct {
	Script       Script
	OutOfService error // why the script cannot be read, or nil
	MayShare     bool  // the script might set `object.cors`
	MayMount     bool  // the script might set `object.mounts`
}

// Admit checks whether an external request may reach an object, before the request body is read. route is as in model.Call.
// Operators may call everything; other callers may call only what the script declares in `object.access`. A missing object
// and a private object produce the same error, so visitors cannot discover which objects exist.
func (a *Access) Admit(ctx context.Context, caller id.Caller, object id.Object, method, route string) error {
	if caller.Has(id.RoleOperator) {
		return nil
	}
	s, err := a.Find(object)
	if err != nil {
		return model.NotPublic(route)
	}
	if s.OutOfService != nil { // the script cannot be read, so it is unknown whether the object is public
		return errs.New(errs.Unavailable, "out_of_service", "The object %q is out of service.", object)
	}
	return a.AdmitScript(ctx, s.Script, caller, object, method, route)
}

// AdmitScript checks a caller who is not an operator against the `object.access` of a script.
func (a *Access) AdmitScript(ctx context.Context, script Script, caller id.Caller, object id.Object, method, route string) error {
	d, err := a.Declared(ctx, script)
	switch {
	case err != nil:
		return a.CallerError(err, model.Call{Object: object, Method: method, Caller: caller})
	case d.Late:
		return errs.New(errs.Busy, "", "The station is busy. Try again.")
	}
	public, route := d.Public, cmp.Or(route, "/")
	if route != "/" && d.Routes != nil {
		if d.Routes.Allows(method, route, d.Access) {
			return nil
		}
		public = d.Routes.Methods(route, d.Access)
	}
	switch {
	case slices.Contains(public, method):
		return nil
	case len(public) == 0:
		return model.NotPublic(route)
	}
	e := errs.New(errs.MethodNotAllowed, "", "This object accepts only these methods: %s.", strings.Join(public, ", "))
	e.Allow = slices.Clone(public)
	return e
}

// Readers returns the origins that `object.cors` allows to read the object's responses. For a private object the list is
// empty, so that the object's existence stays hidden.
func (a *Access) Readers(ctx context.Context, object id.Object) ([]string, error) {
	s, err := a.Find(object)
	if err != nil || !s.MayShare {
		return nil, nil //nolint:nilerr // a missing object allows no origins
	}
	d, err := a.Declared(ctx, s.Script)
	if err != nil || !d.Access.Some() {
		return nil, err
	}
	return d.Readers, nil
}

// ErrorPage renders the `object.error_page` template. It returns nil if there is no template, or if the caller has no access to
// any of the object's routes.
func (a *Access) ErrorPage(ctx context.Context, caller id.Caller, object id.Object, values []model.Field) ([]byte, error) {
	s, err := a.Find(object)
	if err != nil {
		return nil, nil //nolint:nilerr // a missing object has no error page
	}
	return a.ErrorPageOf(ctx, s.Script, caller, values)
}

// ErrorPageOf is like ErrorPage, but accepts any script, such as a draft.
func (a *Access) ErrorPageOf(ctx context.Context, script Script, caller id.Caller, values []model.Field) ([]byte, error) {
	d, err := a.Declared(ctx, script)
	if err != nil || d.ErrorPage == "" || !d.Access.Some() && !caller.Has(id.RoleOperator) {
		return nil, err
	}
	return luahost.FillErrorPage(d.ErrorPage, values, d.limits)
}

// CallerError logs a call's error and returns the part of the error that the caller may see. Only operators see script errors
// in detail. An error raised with fail() reaches every caller, without the line number and traceback.
func (a *Access) CallerError(err error, c model.Call) error {
	e := *errs.From(err)
	level := slog.LevelDebug // the caller's fault, or a failure that the supervisor logs once for all calls
	if kernel.IsUnexpected(&e) {
		level = slog.LevelWarn
	}
	if model.QuotesPath(&e) {
		err = errors.New(e.CodeOf())
	}
	a.Log.Log(context.Background(), level, "call failed",
		"object", c.Object, "method", c.Method, "request_id", c.RequestID, "code", e.CodeOf(), "error", err)
	if !c.Caller.Has(id.RoleOperator) || e.Kind == errs.Refused {
		e.Line, e.Traceback = 0, ""
	}
	if !c.Caller.Has(id.RoleOperator) && (e.Kind == errs.Script || e.Kind == errs.Source) {
		e.Message = "The object's script failed. See its log for details (request ID " + c.RequestID + ")."
	}
	return &e
}

// CheckHandler returns an error unless the object has a handler for the method and route. The API calls it before accepting uploads.
func (a *Access) CheckHandler(ctx context.Context, object id.Object, method, route string) error {
	s, err := a.Find(object)
	if err == nil {
		err = s.OutOfService
	}
	if err != nil {
		return err
	}
	d, err := a.Declared(ctx, s.Script)
	if err == nil && d.Routes == nil { // the script did not load
		waited := a.Kernel.Occupy(ctx, func(pass func()) {
			var vm *luahost.VM
			if vm, err = s.Script.Load(pass); err == nil {
				vm.Close()
			}
		})
		err = cmp.Or(waited, err)
	}
	if err == nil && d.Routes != nil {
		err = checkMethod(d, method, route)
	}
	return err
}

// checkMethod returns an error unless a script handles the method at the route.
func checkMethod(d *Declared, method, route string) error {
	methods, route := d.Methods, cmp.Or(route, "/")
	if route != "/" {
		methods = d.Routes.Methods(route, routes.Public)
	}
	switch {
	case slices.Contains(methods, method):
		return nil
	case len(methods) == 0:
		return model.NoSuchPath(route)
	}
	return &errs.Error{Kind: errs.MethodNotAllowed, Allow: slices.Clone(methods),
		Message: "The object does not support " + method + ". Allowed methods: " + strings.Join(methods, ", ") + "."}
}

// Mounts returns the `object.mounts` of an object's script, and reports whether `object.before` guards them. The caller must not modify
// the map.
func (a *Access) Mounts(ctx context.Context, object id.Object) (mounts map[string]id.Object, guarded bool, err error) {
	s, err := a.Find(object)
	if err != nil || !s.MayMount {
		return nil, false, nil //nolint:nilerr // a missing object has no mounts
	}
	d, err := a.Declared(ctx, s.Script)
	if err != nil {
		return nil, false, err
	}
	if d.Late {
		return nil, false, errs.New(errs.Busy, "", "The station is busy. Try again.")
	}
	return d.Mounts, d.Before, nil
}
