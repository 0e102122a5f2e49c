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

// right is what a caller must be allowed to do for an operation. Nobody has the zero value.
type right string

const (
	anyone right = "anybody" // it needs none
	call   right = "call"    // calls an object
	show   right = "show"    // sees the station's own pages, which do nothing else: links from anywhere may lead there
	read   right = "read"    // looks at objects and at the station
	write  right = "write"   // changes the state and the files of objects
	deploy right = "deploy"  // changes what runs: sources and whole objects; tests run with it
	admin  right = "admin"   // changes the station
)

// allow says why the caller may not do what needs a right; nil where it may. Nothing else
// decides that. Operators have all rights; of others the object's script says whether they may call it. Errors: those of
// sources.Manager.Admit; errs.Forbidden.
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
			"This request came through a proxy, as %s shows, and may only call public objects; all else is for operators, who ask the station directly.", x.Proxy)
	}
	return errs.New(errs.Internal, "", "An operation needs the right %q, which there is not.", need)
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

// crossSiteError is the error of what an operator's browser may do, but not for a page of another site.
func (x *exchange) crossSiteError() error {
	if x.Sender == crossSiteLink {
		return errs.New(errs.Forbidden, "cross_origin", "A page of another site led you here, so that you may only see public objects. As operator, type the address, or follow a link of the station's console.")
	}
	return errs.New(errs.Forbidden, "cross_origin", "Cross-site requests may only call public objects.")
}

// checkHost refuses a request for a name that is not this machine's: a foreign DNS server
// may have resolved it to this machine, so that a page of that name could read what the
// station answers (DNS rebinding). Operators use localhost or a loopback address, visitors
// also any other address, since that cannot be rebound, and the listener's Hosts. A request of
// HTTP/1.0 may name none, as those of load balancers do, but browsers always name one.
func (x *exchange) checkHost() error {
	if x.r.Host == "" && !x.r.URL.IsAbs() && !x.r.ProtoAtLeast(1, 1) {
		return nil
	}
	name, ok := hostName(x.r.Host)
	ok = ok && (!x.r.URL.IsAbs() || x.r.URL.Host != "") // an absolute target that names no host: net/http takes the header's
	switch {
	case !ok:
	case isThisMachine(name) || slices.Contains(x.Hosts, strings.ToLower(name)):
		return nil
	default:
		if a, err := netip.ParseAddr(name); err == nil && x.ObjectsOnly && a.Zone() == "" { // a zone means something on the client's machine only
			return nil
		}
	}
	use := "use localhost or 127.0.0.1"
	if x.ObjectsOnly {
		use = "`object.host` in a script gives an object a name"
	}
	return errs.New(errs.Forbidden, "unknown_host", "This station does not answer to the host name %q; %s.", clip(x.r.Host), use)
}

// hostName takes the port and the brackets off a Host header.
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
