package api

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// sender classifies the web page that caused a browser to send a request. The station identifies a local operator only by the address that
// the client connects to. Unless it also checked the sender, any page that the operator opens could act with operator rights. Browsers
// report where a request comes from, and pages cannot forge this information.
type sender string

const (
	sameOrigin    sender = "same-origin"     // the site's own page, a URL that the user typed, or a client that is not a browser
	crossSiteLink sender = "cross-site link" // a top-level navigation from another site
	crossSite     sender = "cross-site"      // any other request from another site's page
)

// senderOf classifies a request by its Fetch Metadata headers; see https://www.w3.org/TR/fetch-metadata/. Over plain
// HTTP from another machine, browsers send only Origin, and only with some requests.
func senderOf(r *http.Request) sender {
	site := first(r, "Sec-Fetch-Site")
	if isPrefetch(r) && site != "same-origin" {
		return crossSite
	}
	switch site {
	case "same-origin", "none":
		return sameOrigin
	case "":
		if origin := first(r, "Origin"); origin == "" || isOrigin(origin, r.Host) {
			return sameOrigin
		}
		return crossSite
	}
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	if reads && first(r, "Sec-Fetch-Mode") == "navigate" && first(r, "Sec-Fetch-Dest") == "document" {
		return crossSiteLink
	}
	return crossSite
}

// hidesOrigin reports whether a browser withheld a request's origin. Over plain HTTP, this happens even for a site's own form if
// the page's referrer policy is no-referrer. Any other site can send the same headers, so the request counts as cross-site.
func hidesOrigin(r *http.Request) bool {
	return first(r, "Origin") == "null" && first(r, "Sec-Fetch-Site") == ""
}

const hiddenOriginMessage = "ignoring the cookies of a request with Origin: null; " +
	"if the request came from the site's own page, use HTTPS or change the referrer policy from no-referrer to same-origin"

// isConsoleCodeRequest reports whether a page with the console's origin is loading the response as a script or style sheet.
// Sandboxed object pages have no origin, so browsers mark their requests as cross-site.
func isConsoleCodeRequest(r *http.Request) bool {
	return first(r, "Sec-Fetch-Site") == "same-origin" && slices.Contains(codeDestinations, first(r, "Sec-Fetch-Dest"))
}

var codeDestinations = []string{"script", "style", "xslt", "worker", "sharedworker", "serviceworker", "audioworklet", "paintworklet"}

func isOrigin(origin, host string) bool {
	u, err := url.Parse(origin)
	return err == nil && strings.EqualFold(u.Host, host)
}

// isPrefetch reports whether a browser is prefetching a page. Such a request looks as if the user typed the URL, no matter which page
// triggered it.
func isPrefetch(r *http.Request) bool {
	return strings.Contains(first(r, "Sec-Purpose"), "prefetch") || strings.Contains(first(r, "Purpose"), "prefetch")
}

// first returns the first value of a header. The name must be in canonical form.
func first(r *http.Request, name string) string {
	if values := r.Header[name]; len(values) > 0 {
		return values[0]
	}
	return ""
}

// urlHost formats a host name or IP address for use in a URL. It encloses an IPv6 address in brackets.
func urlHost(name string) string {
	if strings.Contains(name, ":") {
		return "[" + name + "]"
	}
	return name
}

// portOf returns the port in a Host header, or "" if the header has no port.
func portOf(host string) string {
	if i := strings.LastIndexByte(host, ':'); i > strings.LastIndexByte(host, ']') {
		return host[i+1:]
	}
	return ""
}

// frames lists the Sec-Fetch-Dest values of a page that is embedded in another page.
var frames = []string{"iframe", "frame", "embed", "object", "fencedframe"}

// inFrame reports whether a page on another site embeds the response.
func (x *exchange) inFrame() bool {
	return x.Sender == crossSite && slices.Contains(frames, x.r.Header.Get("Sec-Fetch-Dest"))
}
