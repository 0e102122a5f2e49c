package api

import (
	"context"
	"mime"
	"net/http"
	"strconv"
	"strings"

	"github.com/dbbasic/station/framework/api/console"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// The console is a program in the operator's browser (framework/api/console). All addresses below consolePath are one page, which shows what
// its address says, but for the program's own files.
const (
	consolePath  = "/console/"
	consoleFiles = "/console/-/"
)

func isConsole(path string) bool {
	return path+"/" == consolePath || strings.HasPrefix(path, consolePath)
}

// console answers with the page, or with one of its files.
func (x *exchange) console(context.Context, id.Object, args) error {
	name, isFile := strings.CutPrefix(x.r.URL.Path, consoleFiles)
	if !isFile {
		name = console.Page
	}
	f, err := console.Open(name)
	if err != nil {
		return errs.New(errs.NotFound, "no_such_path", "The console has no file %q.", clip(name))
	}
	header := x.w.Header()
	for name, value := range console.Headers {
		header[name] = []string{value}
	}
	header["Content-Type"], header["Cache-Control"] = []string{f.Type}, []string{"no-cache"}
	header["Vary"], header["Etag"] = []string{"Accept-Encoding"}, []string{f.ETag}
	if x.clientHasETag(header["Etag"]) {
		x.send(http.StatusNotModified, nil)
		return nil
	}
	text := f.Text
	if accepts(x.r.Header["Accept-Encoding"], "gzip") {
		header["Content-Encoding"] = []string{"gzip"}
		text = f.Packed
	}
	x.send(http.StatusOK, text)
	return nil
}

// openObject leads from the console to an object's own page, with the operator's rights.
func (x *exchange) openObject(_ context.Context, _ id.Object, p args) error {
	object, err := id.ParseObject(p["object"])
	if err != nil {
		return err
	}
	x.seeOther(x.linkTo(object))
	return nil
}

// home answers "/": browsers go to the console. Whoever does not prefer HTML gets the 404 of any other path.
func (x *exchange) home(context.Context, id.Object, args) error {
	x.w.Header()["Vary"] = []string{"Accept"}
	if !prefersHTML(x.r.Header["Accept"]) {
		return x.noSuchPath()
	}
	x.seeOther(consolePath)
	return nil
}

// seeOther leads a browser to another address.
func (x *exchange) seeOther(address string) {
	header := x.w.Header()
	header["Location"], header["Cache-Control"] = []string{address}, []string{"no-store"}
	x.send(http.StatusSeeOther, nil)
}

// prefersHTML reports whether a client names HTML in its Accept headers, and JSON not before it: browsers do.
func prefersHTML(accept []string) bool {
	quality := qualities(accept)
	return quality["text/html"] > quality["application/json"]
}

// accepts reports whether a client names a value in its Accept-… headers.
func accepts(headers []string, value string) bool { return qualities(headers)[value] > 0 }

// qualities reads the values of Accept-… headers, see https://www.rfc-editor.org/rfc/rfc9110#section-12.4.2.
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
