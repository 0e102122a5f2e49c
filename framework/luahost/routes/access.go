package routes

import (
	"maps"
	"slices"
	"strings"
)

// Access is the parsed form of `object.access`. Each key is a method or a route pattern, and the value is true if that method
// or route is public. Anything that is not listed is restricted to operators.
type Access map[string]bool

// Public is the Access of a script whose methods are all public.
var Public = Access{"GET": true, "HEAD": true, "POST": true, "PUT": true, "PATCH": true, "DELETE": true, "OPTIONS": true}

// Some reports whether any method or route is public.
func (a Access) Some() bool { return slices.Contains(slices.Collect(maps.Values(a)), true) }

// Allows reports whether the route with the given pattern is public for method.
func (a Access) Allows(method, pattern string) bool {
	public, _ := a.entry(method, pattern)
	return public
}

// entry returns the access entry that applies to a route: the entry for the route's pattern if there is one, and otherwise the
// entry for the method. HEAD falls back to GET.
func (a Access) entry(method, pattern string) (public, named bool) {
	if public, named = a[pattern]; named {
		return public, true
	}
	if path, ok := strings.CutPrefix(pattern, "HEAD "); ok { // a HEAD route inherits from the GET route with the same path
		if public, named = a["GET "+path]; named {
			return public, true
		}
	}
	if public, named = a[method]; !named && method == "HEAD" {
		public, named = a["GET"]
	}
	return public, named
}

// Allows reports whether the access rules permit method at the given path, that is, whether Methods would list the method.
func (t *Table) Allows(method, at string, a Access) bool {
	m := t.Match(method, at)
	return m.Pattern != "" && a.Allows(method, m.Pattern) || slices.Contains(t.Methods(at, a), method)
}

// Methods returns the methods that are handled at a path and permitted by the access rules, in the order used in the Allow
// header. The station handles OPTIONS if the script does not, so OPTIONS is listed whenever another method is listed, unless
// the access rules restrict OPTIONS.
func (t *Table) Methods(at string, a Access) (list []string) {
	for _, method := range Methods {
		m := t.Match(method, at)
		public, named := a.entry(method, m.Pattern)
		if method == "OPTIONS" && len(list) > 0 && (public || !named) || m.Pattern != "" && public {
			list = append(list, method)
		}
	}
	return list
}
