package api

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// right is the permission that an operation requires. The zero value denies access to every caller.
type right string

const (
	anyone right = "anyone" // requires no permission
	call   right = "call"   // call an object
	show   right = "show"   // view the station's own pages, which have no side effects and may be linked from anywhere
	read   right = "read"   // inspect objects and the station
	write  right = "write"  // change the state and files of objects
	deploy right = "deploy" // change sources, import or delete objects, and run tests
	admin  right = "admin"  // change the station
)

// allow returns an error unless the caller has the given access right. It is the only place that authorizes requests.
// Operators have all rights; the object's script decides whether other callers may call the object. The error is errs.Forbidden or
// comes from sources.Manager.Admit.
func (x *exchange) allow(need right, object id.Object) error {
	switch need {
	case anyone:
		return nil
	case call:
		err := x.admit(object)
		if err != nil && x.Proxy == "" && !x.ObjectsOnly && x.Sender != sameOrigin {
			return x.crossSiteError()
		}
		return err
	case show, read, write, deploy, admin:
		switch {
		case x.Caller.Has(id.RoleOperator), x.Proxy == "" && need == show && x.Sender == crossSiteLink:
			return nil
		case x.Proxy == "":
			return x.crossSiteError()
		}
		return errs.New(errs.Forbidden, "operators_only",
			"Only operators can do this, and they must connect to the station directly. "+
				"This request came through a proxy (detected from %s), so it can only call public objects.", x.Proxy)
	}
	return errs.New(errs.Internal, "", "The operation requires an unknown right, %q.", need)
}

// admit returns an error unless the caller may call the object at the requested host and path.
func (x *exchange) admit(object id.Object) error {
	refusal := x.Sources.Admit(x.r.Context(), x.Caller, object, x.r.Method, x.routePath())
	if refusal != nil && !errs.Is(refusal, errs.MethodNotAllowed) {
		return refusal
	}
	bypasses, err := x.bypassesHost(object)
	if err != nil {
		return err
	}
	if bypasses {
		return model.NotPublic("/")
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
	case isThisMachine(name) || slices.Contains(x.Hosts, strings.ToLower(name)):
		return nil
	default:
		// An IPv6 zone is meaningful only on the client's machine.
		if a, err := netip.ParseAddr(name); err == nil && x.ObjectsOnly && a.Zone() == "" {
			return nil
		}
	}
	hint := "Use localhost or 127.0.0.1."
	if x.ObjectsOnly {
		hint = "To serve an object under this name, add the name to `object.host` in the script."
	}
	return errs.New(errs.Forbidden, "unknown_host", "This station does not serve the host name %q. %s", clip(x.r.Host), hint)
}

// hostName returns a Host header value without the port and any IPv6 brackets, and reports whether the header is valid.
func hostName(s string) (string, bool) {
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
