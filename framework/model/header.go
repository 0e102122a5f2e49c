package model

import (
	"slices"
	"strings"
)

// WithCookies returns a Result.Header with the Set-Cookie headers in from, and with the Cache-Control header in from as a default. If the
// result sets a cookie, it is uncacheable. WithCookies does not modify its arguments.
func WithCookies(header, from []Field) []Field {
	added := slices.DeleteFunc(slices.Clone(from), func(f Field) bool {
		isDefault := isCacheControl(f) && !slices.ContainsFunc(header, isCacheControl)
		return f.Name != "Set-Cookie" && !isDefault
	})
	if len(added) > 0 {
		header = slices.Concat(header, added)
		slices.SortStableFunc(header, ByName)
	}
	if slices.ContainsFunc(header, func(f Field) bool { return f.Name == "Set-Cookie" }) {
		return uncacheable(header)
	}
	return header
}

// uncacheable replaces a response's caching headers, including those for CDNs and proxies, with no-store. A shared cache that stored a
// Set-Cookie header would give one visitor's session to all others.
func uncacheable(header []Field) (kept []Field) {
	control := "no-store"
	for _, f := range header {
		if isCacheControl(f) && strings.Contains(strings.ToLower(f.Value), "no-transform") { // it also turns off compression
			control = "no-store, no-transform"
		}
		if !strings.HasSuffix(f.Name, "Cache-Control") && !slices.Contains(proxyCaching, f.Name) {
			kept = append(kept, f)
		}
	}
	kept = append(kept, Field{Name: "Cache-Control", Value: control})
	slices.SortStableFunc(kept, ByName)
	return kept
}

var proxyCaching = []string{"Surrogate-Control", "Edge-Control", "X-Accel-Expires"}

func isCacheControl(f Field) bool { return f.Name == "Cache-Control" }

// ByName compares the names of two fields.
func ByName(a, b Field) int { return strings.Compare(a.Name, b.Name) }
