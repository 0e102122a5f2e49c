package instance

import (
	"strings"

	"github.com/dbbasic/station/sdk/id"
)

// SiteHost returns the host in the URL of an object's site, given the names in its script's `object.host`. It returns "" if there is none.
func SiteHost(object id.Object, names []string) string {
	switch {
	case len(names) == 0 || object.IsInstance() != strings.HasPrefix(names[0], "*") || strings.Contains(object.Name(), Separator):
		return ""
	case strings.Contains(names[0], ":"):
		return "[" + names[0] + "]"
	}
	return strings.Replace(names[0], "*", object.Name(), 1)
}
