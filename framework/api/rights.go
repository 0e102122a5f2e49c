package api

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// right is the permission that an operation requires. The zero value denies access to every caller.
type right string

const (
	anyone     right = "anyone"     // requires no permission
	show       right = "show"       // view the station's own pages, which have no side effects and may be linked from anywhere
	identified right = "identified" // any valid token, or a local operator

	call   = right(token.Call)
	read   = right(token.Read)
	write  = right(token.Write)
	deploy = right(token.Deploy)
	admin  = right(token.Admin)
)

var rights = []right{anyone, show, identified, call, read, write, deploy, admin}

// allowOperation returns an error unless the caller may use an operation. object is the object in the path, if any. A
// {selector} in the path takes its place.
func (x dispatcher) allowOperation(op *operation, object id.Object) error {
	if op.scoped && x.Token != nil && x.Token.Has(token.Right(op.needs)) {
		return nil
	}
	if op.instance == allInstances {
		object = id.Object(x.selection(object))
	}
	return x.allow(op.needs, cmp.Or(object, id.Object(x.r.PathValue("selector"))))
}

// scope returns the objects that the caller's rights apply to.
func (x *exchange) scope() token.Scope {
	if x.Token == nil {
		return ""
	}
	return x.Token.Only
}

// allow returns an error unless the caller has the needed right for an object or, if object is empty, for the whole station. A caller with
// a token has exactly that token's rights. Without a token, a local operator has all rights, and the object's script decides whether other
// callers may call the object. The error is errs.Unauthorized, errs.Forbidden or an error from sources.Manager.Admit.
func (x *exchange) allow(need right, object id.Object) error {
	switch {
	case !slices.Contains(rights, need):
		return errs.New(errs.Internal, "", "The operation requires an unknown right, %q.", need)
	case need == anyone, need == show && x.AtDomain: // the console's files include the login page
		return nil
	case x.Token != nil:
		return x.allowToken(need, object)
	case x.AtDomain:
		return errs.New(errs.Unauthorized, "",
			`This request needs a token. Send it in the header "Authorization: Bearer %s…", or log in to the console.`, token.Prefix)
	case need == call:
		err := x.admit(object)
		if err == nil || !x.isLocal() || x.Sender == sameOrigin {
			return err
		}
		if object.IsInstance() && x.Sender == crossSite {
			return errs.New(errs.Forbidden, "cross_origin", "Cross-site requests can only call public instances, and only through a site.")
		}
		return x.crossSiteError()
	case x.Caller.Has(id.RoleOperator), x.Proxy == "" && need == show && x.Sender == crossSiteLink:
		return nil
	case x.Proxy == "":
		return x.crossSiteError()
	}
	return errs.New(errs.Forbidden, "operators_only",
		"Only operators can do this, and they must connect to the station directly or use a token. "+
			"This request came through a proxy (detected from %s), so it can only call public objects.", x.Proxy)
}

// allowToken implements allow for a caller with a token.
func (x *exchange) allowToken(need right, object id.Object) error {
	t := x.Token
	switch {
	case need == show, need == identified:
		return nil
	case need == call && x.Session: // a script's page or redirect must never get the console's origin
		return errs.New(errs.Unauthorized, "",
			"Objects cannot be called with a console login. Send a token in the Authorization header.")
	case !t.Has(token.Right(need)):
		return errs.New(errs.Forbidden, "missing_right", "This request needs the %q right, which the token %q does not have.", need, t.Name)
	case t.Only == "":
		return nil
	case object == "":
		return errs.New(errs.Forbidden, "out_of_scope",
			"This request applies to the whole station, but the token %q is limited to the objects %q.", t.Name, t.Only)
	case !t.Only.Contains(object):
		return errs.New(errs.Forbidden, "out_of_scope",
			"The token %q is limited to the objects %q, which do not include %q.", t.Name, t.Only, object)
	}
	return nil
}

// admit returns an error unless the caller may call the object at the requested host and path.
func (x *exchange) admit(object id.Object) error {
	refusal := x.sites.Admit(x.r.Context(), x.Caller, object, x.r.Method, x.routePath())
	if errs.Is(refusal, errs.NotFound) && x.atPublicName() { // elsewhere, this would reveal a private object
		declared, err := x.sites.DeclaredBy(x.r.Context(), object)
		if err == nil && declared.Err != nil {
			return errSiteDown
		}
	}
	if refusal != nil && !errs.Is(refusal, errs.MethodNotAllowed) {
		return refusal
	}
	bypasses, err := x.bypassesHost(object)
	if err != nil {
		return err
	}
	if bypasses {
		return model.NotPublic(x.routePath())
	}
	return refusal
}

// crossSiteError returns the error for an operator request that a page on another site triggered.
func (x *exchange) crossSiteError() error {
	if x.Sender == crossSiteLink {
		return errs.New(errs.Forbidden, "cross_origin",
			"You followed a link from another site, so you can only see public objects. "+
				"If you are the operator, type the address into your browser or open the object from the console.")
	}
	return errs.New(errs.Forbidden, "cross_origin", "Cross-site requests can only call public objects.")
}

// checkHost rejects unknown host names to prevent DNS rebinding, in which an attacker points a name at this machine so
// that the attacker's pages can read the station's responses. Operators must use localhost or a loopback address. Visitors may
// also use the listener's Hosts or any IP address, which cannot be rebound. HTTP/1.0 requests may omit the host, as
// load balancers do; browsers always send one.
func (x *exchange) checkHost() error {
	if x.r.Host == "" && !x.r.URL.IsAbs() && !x.r.ProtoAtLeast(1, 1) {
		return nil
	}
	name, ok := hostName(x.r.Host)
	// For an absolute target without a host, net/http falls back to the Host header.
	ok = ok && (!x.r.URL.IsAbs() || x.r.URL.Host != "")
	switch {
	case !ok:
	case listen.IsLoopback(name) || slices.Contains(x.Hosts, strings.ToLower(name)):
		return nil
	default:
		// An IPv6 zone is meaningful only on the client's machine.
		if a, err := netip.ParseAddr(name); err == nil && x.ObjectsOnly && a.Zone() == "" {
			return nil
		}
	}
	hint := "Use localhost or 127.0.0.1."
	if x.ObjectsOnly {
		hint = "To serve an object under this name, add the name to `object.host` in the script. " +
			"A tenant's own domain needs its TXT record instead."
	}
	return errs.New(errs.Forbidden, "unknown_host", "This station does not serve the host name %q. %s", clip(x.r.Host), hint)
}

// hostName returns a Host header value without the port and any IPv6 brackets, and reports whether the header is valid.
func hostName(s string) (string, bool) {
	// An absolute request target can contain any character, and case folding turns some into ASCII, such as the Kelvin sign into k.
	if strings.ContainsFunc(s, func(r rune) bool { return r > unicode.MaxASCII }) {
		return "", false
	}
	name, port := s, ""
	if i := strings.LastIndexByte(s, ':'); i > strings.LastIndexByte(s, ']') {
		name, port = s[:i], s[i+1:]
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			return "", false
		}
	}
	if inner, ok := strings.CutPrefix(name, "["); ok {
		inner, ok = strings.CutSuffix(inner, "]")
		return inner, ok && strings.Contains(inner, ":")
	}
	return name, name != "" && !strings.Contains(name, ":")
}
