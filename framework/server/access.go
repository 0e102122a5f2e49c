package server

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Admit says why a call from outside may not reach an object, before anything of its body is read. route is as in
// host.Call. Operators may call everything, others what the script in service declares in `object.access`. They get the
// same error for what is not there and for what only operators may call, so that nobody learns what there is.
func (h *Host) Admit(ctx context.Context, caller id.Caller, object id.Object, method, route string) error {
	if caller.Has(id.RoleOperator) {
		return nil
	}
	s, err := h.objects.Find(object)
	if err != nil {
		return model.NotPublic(route)
	}
	if s.OutOfService() != nil { // its script, which may make it public, cannot be read
		return errs.New(errs.Unavailable, "out_of_service", "The object %q is out of service.", object)
	}
	return h.admits(ctx, s.Script, caller, object, method, route)
}

// admits is Admit for the callers that a script has to let in.
func (h *Host) admits(ctx context.Context, script *sources.Script, caller id.Caller, object id.Object, method, route string) error {
	d, err := h.objects.Declared(ctx, script)
	switch {
	case err != nil:
		return h.outward(err, model.Call{Object: object, Method: method, Caller: caller})
	case d.Late:
		return errs.New(errs.Busy, "", "The station is busy; try again.")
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
	e := errs.New(errs.MethodNotAllowed, "", "This object may be called with %s only.", strings.Join(public, ", "))
	e.Allow = slices.Clone(public)
	return e
}

// Readers gives the origins whose pages may read what an object answers, as `object.cors` has them. An object that is not public
// has none, so that nobody learns that it is there.
func (h *Host) Readers(ctx context.Context, object id.Object) ([]string, error) {
	s, err := h.objects.Find(object)
	if err != nil || !s.Shares {
		return nil, nil //nolint:nilerr // an object that is not there has none either
	}
	d, err := h.objects.Declared(ctx, s.Script)
	if err != nil || !d.Access.Some() {
		return nil, err
	}
	return d.Readers, nil
}

// ErrorPage fills the template in an object's `object.error_page` for whoever may call something of the object, and gives nothing if
// there is none. Nobody else learns from it that the object is there.
func (h *Host) ErrorPage(ctx context.Context, caller id.Caller, object id.Object, values []model.Field) ([]byte, error) {
	s, err := h.objects.Find(object)
	if err != nil {
		return nil, nil //nolint:nilerr // an object that is not there has none either
	}
	return h.errorPage(ctx, s.Script, caller, values)
}

func (h *Host) errorPage(ctx context.Context, script *sources.Script, caller id.Caller, values []model.Field) ([]byte, error) {
	d, err := h.objects.Declared(ctx, script)
	if err != nil || d.ErrorPage == "" || !d.Access.Some() && !caller.Has(id.RoleOperator) {
		return nil, err
	}
	return luahost.FillErrorPage(d.ErrorPage, values, script.Limits)
}
