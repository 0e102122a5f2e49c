package sources_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// withAccess returns a script that has the given object.access and a GET handler that returns text.
func withAccess(access, text string) string {
	return "object = {\n  access = " + access + " }\n" + returns(text) + "\nfunction POST() end"
}

// TestAdmit checks which callers may call which methods, and that a private object looks like a missing one.
func TestAdmit(t *testing.T) {
	b := newServer(t,
		"open.lua", withAccess(`"public"`, ""), "post.lua", withAccess(`{ POST = "public" }`, ""),
		"none.lua", withAccess(`{ PUT = "public" }`, ""),
		"silent.lua", returns(""), "broken.lua", broken, "lib/m.lua", "object = { access = 'public' }")
	h := b.Manager
	missing := h.Access.Admit(t.Context(), id.Caller{}, "missing", "GET", "/")
	if !errs.Is(missing, errs.NotFound) || !strings.Contains(missing.Error(), `object.access = "public"`) {
		t.Errorf("missing object: got %v, want NotFound with a hint about object.access", missing)
	}
	for _, c := range []struct {
		object id.Object
		method string
		allow  []string // nil if the error must equal that of a missing object
		admits bool
	}{
		{"open", "GET", nil, true}, {"open", "HEAD", nil, true}, {"open", "POST", nil, true}, {"open", "OPTIONS", nil, true},
		{"open", "DELETE", []string{"GET", "HEAD", "POST", "OPTIONS"}, false},
		{"post", "POST", nil, true}, {"post", "OPTIONS", nil, true},
		{"post", "GET", []string{"POST", "OPTIONS"}, false}, {"post", "", []string{"POST", "OPTIONS"}, false},
		{"none", "GET", nil, false}, {"none", "OPTIONS", nil, false}, {"silent", "GET", nil, false}, {"silent", "DELETE", nil, false},
		{"broken", "GET", nil, false}, {"lib_m", "GET", nil, false}, {"../open", "GET", nil, false}, {"", "GET", nil, false},
	} {
		if err := h.Access.Admit(t.Context(), operator, c.object, c.method, "/"); err != nil {
			t.Errorf("%s of %s as an operator: %v", c.method, c.object, err)
		}
		err := h.Access.Admit(t.Context(), id.Caller{User: "ada", Roles: []string{"reader"}}, c.object, c.method, "/")
		switch e := errs.From(err); {
		case c.admits && err != nil, !c.admits && err == nil:
			t.Errorf("%s of %s: %v", c.method, c.object, err)
		case c.admits:
		case c.allow == nil && err.Error() != missing.Error(), c.allow == nil && e.CodeOf() != errs.From(missing).CodeOf():
			t.Errorf("%s of %s: got %v, want the same error as for a missing object", c.method, c.object, err)
		case c.allow != nil && (e.Kind != errs.MethodNotAllowed || !slices.Equal(e.Allow, c.allow)):
			t.Errorf("%s of %s: got %v with Allow %v", c.method, c.object, err, e.Allow)
		}
	}
}

// TestPublicObjectCallsOthers checks that object.access applies only to external calls.
func TestPublicObjectCallsOthers(t *testing.T) {
	b := newServer(t, "a.lua", "object = { access = 'public' } function GET() return (objects.call('silent', 'GET')) end",
		"silent.lua", "function GET(_, call) return { 'inside', tostring(call.ip), tostring(call.cookies.a) } end")
	h, visitor := b.Manager, id.Caller{}
	if err := h.Access.Admit(t.Context(), visitor, "silent", "GET", "/"); !errs.Is(err, errs.NotFound) {
		t.Errorf("Admit of the private object: got %v, want NotFound", err)
	}
	b.Must(h.Access.Admit(t.Context(), visitor, "a", "GET", "/"))
	r, err := h.Kernel.Invoke(t.Context(), model.Call{
		Object: "a", Method: "GET", Caller: visitor, IP: netip.MustParseAddr("192.0.2.1"),
		Header: []model.Field{{Name: "Cookie", Value: "a=1"}},
	})
	if err != nil || string(r.Body) != `["inside","nil","nil"]` {
		t.Errorf("got %s, %v", r.Body, err)
	}
}

// TestAdmitMatchesRouting checks that visitors are admitted to a path, however it is spelled, if and only if the handler that runs is
// public.
func TestAdmitMatchesRouting(t *testing.T) {
	public := []string{"GET /{$}", "GET /{page}", "GET /docs/{path...}", "POST /admin", "GET /%61bout/us"}
	private := []string{"GET /admin", "HEAD /docs/x", "GET /admin/{path...}", "PUT /{page}", "GET /docs/admin/", "POST /{$}"}
	var script strings.Builder
	for _, pattern := range slices.Concat(public, private) {
		fmt.Fprintf(&script, "route(%q, function() return %q end)\n", pattern, pattern)
	}
	fmt.Fprintf(&script, "object.access = { GET = 'public', POST = 'operator', ['GET /admin'] = 'operator', "+
		"['HEAD /docs/x'] = 'operator', "+
		"['GET /admin/{path...}'] = 'operator', ['GET /docs/admin/'] = 'operator', ['POST /admin'] = 'public' }")
	b := newServer(t, "a.lua", script.String())
	parts := []string{"", "/", "/.", "/..", "/admin", "/%61dmin", "/Admin", "/admin%2Fx", "/docs", "/x", "/%2e%2e", "/about/us"}
	admitted, refused := 0, 0
	for _, first := range parts {
		for _, second := range parts {
			for _, third := range parts {
				path, some := "/"+strings.TrimPrefix(first+second+third, "/"), false
				for _, method := range []string{"GET", "HEAD", "POST", "PUT", "OPTIONS"} {
					err := b.Access.Admit(t.Context(), id.Caller{}, "a", method, path)
					call := model.Call{Object: "a", Method: method, Route: path}
					r, failed := b.Kernel.Invoke(t.Context(), call)
					for r.Status == http.StatusTemporaryRedirect { // a redirect runs no handler, so follow it
						call.Route = r.Header[0].Value
						r, failed = b.Kernel.Invoke(t.Context(), call)
					}
					want := slices.Contains(public, string(r.Body)) || method == "OPTIONS" && some
					some = some || want
					if want {
						admitted++
					} else {
						refused++
					}
					if (err == nil) != want {
						t.Errorf("%s %s: Admit returned %v, but the call returned %q, %v", method, path, err, r.Body, failed)
					}
				}
			}
		}
	}
	if admitted < 100 || refused < 100 {
		t.Errorf("%d admitted and %d refused, want at least 100 of each", admitted, refused)
	}
}

// TestAdmitFollowsTheScript checks that a new version's object.access takes effect immediately.
func TestAdmitFollowsTheScript(t *testing.T) {
	b := newServer(t, "a.lua", returns("one"))
	admits := func() bool { return b.Access.Admit(t.Context(), id.Caller{}, "a", "GET", "/") == nil }
	if admits() {
		t.Error("an object without object.access is public")
	}
	b.Must(b.Put("a", withAccess(`"public"`, "two")))
	if !admits() {
		t.Error("the object is not public")
	}
	b.Must(b.Put("a", returns("three")))
	if admits() {
		t.Error("the object is still public")
	}
}

// TestAdmitDoesNotAllocate checks that Admit, which runs for every external call, does not allocate.
func TestAdmitDoesNotAllocate(t *testing.T) {
	b := workspacetest.Prepare(t, "a.lua", withAccess(`"public"`, "one"))
	b.Server = true
	b.Boot()
	h := b.Manager
	for _, caller := range []id.Caller{operator, {}} { // enough runs that background allocations round to zero
		if n := testing.AllocsPerRun(10_000, func() { b.Must(h.Access.Admit(t.Context(), caller, "a", "GET", "/")) }); n != 0 {
			t.Errorf("%+v: %v allocations", caller, n)
		}
	}
}

var operator = id.Caller{Roles: []string{id.RoleOperator}}

// TestCallerError checks that only operators see the details of a script error, and that an error raised with fail() reaches
// every caller without the line number or traceback.
func TestCallerError(t *testing.T) {
	h := sources.New(sources.Options{Log: slog.New(slog.DiscardHandler)})
	for _, c := range []struct {
		kind  errs.Kind
		roles []string
		shown bool
		text  string
	}{
		{errs.Script, []string{id.RoleOperator}, true, "broken"}, {errs.Refused, []string{id.RoleOperator}, false, "broken"},
		{errs.Script, nil, false, "The object's script failed. See its log for details (request ID r1)."},
		{errs.Refused, nil, false, "broken"},
	} {
		e := errs.New(c.kind, "", "broken")
		e.Line, e.Traceback = 7, "at 7"
		got := errs.From(h.Access.CallerError(e, model.Call{RequestID: "r1", Caller: id.Caller{Roles: c.roles}}))
		if (got.Line == 7 && got.Traceback == "at 7") != c.shown || got.Kind != c.kind || got.Text() != c.text {
			t.Errorf("%v for roles %v: got %+v, want details shown = %v", c.kind, c.roles, got, c.shown)
		}
	}
}
