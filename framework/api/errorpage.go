package api

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"html/template"
	"net/http"
	"slices"
	"strconv"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Browsers receive errors as HTML pages. Visitors see a single sentence, because the messages for programs and
// operators would mean nothing to them. An object can provide its own error page.

var (
	//go:embed error.html
	errorText string
	//go:embed error.css
	errorStyle    string
	errorTemplate = template.Must(template.New("error").Parse(errorText))
	errorPolicy   = "default-src 'none'; style-src 'sha256-" + sha256Text(errorStyle) + "'"
)

func sha256Text(s string) string {
	sum := sha256.Sum256([]byte(s))
	return base64.StdEncoding.EncodeToString(sum[:])
}

type errorPage struct {
	Style     template.CSS
	Status    int
	Code      string
	Message   string // for visitors
	RequestID string
	HomeLink  bool // offer a link to the site's page at "/"

	Cause     string // for operators; empty if it adds nothing to Message
	Traceback string
	Operator  bool
}

// sendErrorPage shows an error to a visitor, or to the operator.
func (x *exchange) sendErrorPage(status int, e *errs.Error) {
	p := errorPage{Style: template.CSS(errorStyle), Status: status, Code: e.CodeOf(), Message: x.visitorMessage(status, e), RequestID: x.id}
	p.Operator = !x.isVisitors()
	if p.Operator && p.Message != e.Text() {
		p.Cause, p.Traceback = e.Text(), e.Traceback
	}
	if own := x.ownErrorPage(&p); len(own) > 0 && x.reserveResponse(own) == nil {
		x.sendPage(status, own, x.policy(nil, false))
		return
	}
	p.HomeLink = (status == http.StatusNotFound || status == http.StatusMethodNotAllowed) && x.hasHomePage()
	x.sendPage(status, p.write("error"), []string{errorPolicy})
}

// sendEmptyResultPage tells the operator that the script returned nothing, usually because it lacks a `return`. A
// browser would otherwise stay on the previous page, which makes the station look broken.
func (x invoker) sendEmptyResultPage() {
	p := errorPage{
		Style: template.CSS(errorStyle), RequestID: x.req.id,
		Message: "The script returned nothing, so a visitor’s browser would stay on the previous page. Is a “return” missing?",
	}
	x.req.sendPage(http.StatusOK, p.write("error"), []string{errorPolicy})
}

func (x *exchange) sendPage(status int, page []byte, policy []string) {
	header := x.w.Header()
	header["Content-Type"] = []string{"text/html; charset=utf-8"}
	header["Cache-Control"] = []string{"no-store"}
	header["Content-Security-Policy"] = policy
	x.send(status, page)
}

// write executes the named error template with p.
func (p *errorPage) write(name string) []byte {
	var b bytes.Buffer
	if err := errorTemplate.ExecuteTemplate(&b, name, p); err != nil {
		panic(err) // the templates use only fields of p
	}
	return b.Bytes()
}

// ownErrorPage returns the site's custom error page, with the cause appended for the operator. It returns nil if there
// is none. A failure to render the page is only logged, so that it does not hide the original error.
func (x *exchange) ownErrorPage(p *errorPage) []byte {
	if x.Site == "" {
		return nil
	}
	get := func(values []model.Field) ([]byte, error) {
		return x.sites.ErrorPage(x.r.Context(), x.Caller, x.Site, values)
	}
	if x.dryRun != nil && x.dryRun.ErrorPage != nil {
		get = x.dryRun.ErrorPage
	}
	page, err := get([]model.Field{
		{Name: "status", Value: strconv.Itoa(p.Status)},
		{Name: "code", Value: p.Code},
		{Name: "message", Value: p.Message},
		{Name: "request_id", Value: p.RequestID},
	})
	if err != nil && x.logLimiter.Allow() {
		x.log.Warn("cannot render the object's error page", "object", x.Site, "request_id", x.id, "error", err)
	}
	if len(page) > 0 && p.Cause != "" {
		page = append(page, p.write("cause")...)
	}
	return page
}

// hasHomePage reports whether the site has a page at "/" that the caller may open. It returns false if the request was
// for "/" itself.
func (x *exchange) hasHomePage() bool {
	if x.Site == "" || x.r.URL.Path == "/" {
		return false
	}
	d, err := x.sites.DeclaredBy(x.r.Context(), x.Site)
	if err != nil {
		return false
	}
	methods := d.Public
	if x.Caller.Has(id.RoleOperator) {
		methods = d.Methods
	}
	return slices.Contains(methods, http.MethodGet)
}

// visitorMessage returns the error message to show to a visitor. A script's own message is written for visitors, so it
// is used unchanged.
func (x *exchange) visitorMessage(status int, e *errs.Error) string {
	switch {
	// The no_such_file message from files.response is meant for programs.
	case x.invoked && e.Kind == errs.Refused && e.Message != "" && e.CodeOf() != "no_such_file":
		return e.Message
	case e.CodeOf() == "unknown_host":
		return "There is no website at this address."
	case e.Kind == errs.Unknown:
		return "We could not confirm that your request went through. Please check before trying again."
	case status == http.StatusMethodNotAllowed && x.r.Method == http.MethodGet:
		status = http.StatusNotFound
	}
	if text, ok := visitorMessages[status]; ok {
		return text
	}
	return "Something went wrong. Please try again."
}

var visitorMessages = map[int]string{
	http.StatusUnauthorized:          "You need to log in to view this page.",
	http.StatusForbidden:             "You do not have permission to view this page.",
	http.StatusNotFound:              "Page not found.",
	http.StatusRequestTimeout:        "The request took too long. Please try again.",
	http.StatusRequestEntityTooLarge: "The file or form you sent is too large.",
	http.StatusTooManyRequests:       "This website is busy. Please try again in a moment.",
	http.StatusServiceUnavailable:    "This website is not available right now. Please try again in a moment.",
	http.StatusGatewayTimeout:        "The request took too long. Please try again.",
}
