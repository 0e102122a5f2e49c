package instance

import (
	"strings"

	"github.com/dbbasic/station/sdk/id"
)

// SiteHost returns the host in the URL of an object's site, given the names in its script's `object.host`. It returns "" if there is none.
func SiteHost(object id.Object, names []string) string {
	switch {
	case len(names) == 0:
		return ""
	case object.IsInstance() != strings.HasPrefix(names[0], "*"): // wildcards serve only tenants, and other names only the script
		return ""
	case strings.Contains(object.Name(), Separator): // a mounted instance is part of its tenant's site
		return ""
	case strings.Contains(names[0], ":"): // an IPv6 address
		return "[" + names[0] + "]"
	}
	return strings.Replace(names[0], "*", object.Name(), 1)
}
