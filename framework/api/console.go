package api

import (
	"context"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/dbbasic/station/framework/api/console"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// The console is a single-page application for the operator; see package console. Every path under consolePath serves
// the same page, except for the documentation and the static files under consoleFiles.
const (
	consolePath  = "/console/"
	consoleFiles = "/console/-/"
)

func isConsole(path string) bool {
	return path+"/" == consolePath || strings.HasPrefix(path, consolePath)
}

// console serves the console's page, one of its static files, or the documentation.
func (x consoleHandler) console(_ context.Context, _ id.Object, p args) error {
	if isDocs(x.req.r.URL.Path) {
		return x.docs(p)
	}
	name, isFile := strings.CutPrefix(x.req.r.URL.Path, consoleFiles)
	if !isFile {
		name = console.Page
	}
	f, err := console.Open(name)
	if err != nil {
		return errs.New(errs.NotFound, "no_such_path", "The console has no file %q.", clip(name))
	}
	header := x.req.w.Header()
	for name, value := range console.Headers {
		header[name] = []string{value}
	}
	header["Content-Type"], header["Cache-Control"] = []string{f.Type}, []string{"no-cache"}
	header["Etag"] = []string{f.ETag}
	compress := x.req.negotiate(int64(len(f.Text)))
	x.req.trimGzipTags()
	if x.req.clientHasETag(header["Etag"]) {
		x.req.send(http.StatusNotModified, nil)
		return nil
	}
	text := f.Text
	if compress {
		markGzipped(header)
		text = f.Packed
	}
	x.req.send(http.StatusOK, text)
	return nil
}

// openObject redirects from the console to an object's page. A local operator is sent to an address at which operator rights still apply.
// Other callers are sent to the object's public site because a console login is valid only at the station's own host name.
func (x consoleHandler) openObject(ctx context.Context, _ id.Object, p args) error {
	object, err := id.ParseObject(p["object"])
	if err != nil {
		return err
	}
	if err := x.req.allow(read, object); err != nil {
		return err
	}
	if x.req.Token == nil {
		x.req.seeOther(x.linkTo(object))
		return nil
	}
	declared, err := x.Sources.Access.DeclaredBy(ctx, object)
	if err != nil {
		return err
	}
	if len(declared.Hosts) == 0 {
		return errs.New(errs.NotFound, "no_such_path", "The object %q has no public site because it does not set `object.host`.", object)
	}
	site := url.URL{Scheme: "http", Host: urlHost(declared.Hosts[0]), Path: "/"}
	if x.req.Secure {
		site.Scheme = "https"
	}
	if port := portOf(x.req.r.Host); port != "" && x.req.ObjectsOnly {
		site.Host += ":" + port
	}
	x.req.seeOther(site.String())
	return nil
}

// home serves "/". It redirects browsers to the console. Clients that do not prefer HTML get the usual 404.
func (x consoleHandler) home(context.Context, id.Object, args) error {
	x.req.w.Header()["Vary"] = []string{"Accept"}
	if !prefersHTML(x.req.r.Header["Accept"]) {
		return x.req.noSuchPath()
	}
	x.req.seeOther(consolePath)
	return nil
}

// seeOther sends a 303 redirect.
func (x *exchange) seeOther(address string) {
	header := x.w.Header()
	header["Location"], header["Cache-Control"] = []string{address}, []string{"no-store"}
	x.send(http.StatusSeeOther, nil)
}

// prefersHTML reports whether the Accept headers rank HTML above JSON, as browsers' headers do.
func prefersHTML(accept []string) bool {
	quality := qualities(accept)
	return quality["text/html"] > quality["application/json"]
}

// accepts reports whether an Accept-* header lists the given value with a nonzero quality.
func accepts(headers []string, value string) bool { return qualities(headers)[value] > 0 }

// qualities returns the quality weight of each value in an Accept-* header. See
// https://www.rfc-editor.org/rfc/rfc9110#section-12.4.2.
func qualities(headers []string) map[string]float64 {
	found := map[string]float64{}
	for part := range strings.SplitSeq(strings.Join(headers, ","), ",") {
		value, params, err := mime.ParseMediaType(part)
		if err != nil {
			continue
		}
		q, err := strconv.ParseFloat(params["q"], 64)
		if err != nil {
			q = 1
		}
		found[value] = q
	}
	return found
}
