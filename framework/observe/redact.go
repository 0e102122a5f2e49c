package observe

import (
	"encoding/json"
	"mime"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/redact"
	"github.com/dbbasic/station/framework/observe/recorder"
	"github.com/dbbasic/station/sdk/errs"
)

// urlHeaders are the request headers in which browsers and proxies pass along a page's URL, such as a login link.
var urlHeaders = []string{"Referer", "X-Forwarded-Uri", "X-Original-Uri", "X-Original-Url"}

// redactCall masks a recorded call. It replaces the fields of c and c.Sent rather than modifying the underlying data.
func redactCall(names redact.Names, table *routes.Table, c *recorder.EndedCall) {
	c.Path = redactPath(names, table, c.Method, c.Path)
	c.Query = names.Query(c.Query)
	sent := c.Sent
	if sent == nil {
		return
	}
	sent.Form = names.Fields(sent.Form)
	sent.Body = string(names.JSON([]byte(strings.TrimPrefix(sent.Body, "\ufeff"))))
	sent.Passed = names.JSON(sent.Passed)
	sent.Header = names.Fields(sent.Header)
	for i, f := range sent.Header {
		if slices.Contains(urlHeaders, f.Name) && !names.Has(f.Name) {
			sent.Header[i].Value = redactPageURL(names, table, f.Value)
		}
	}
}

// catchAll matches a pattern that covers every path. Such a route also receives mistyped links and those of other versions, so it says
// nothing about which parts of a path are secret.
var catchAll = regexp.MustCompile(`(^| )/(\{\w+\.\.\.\})?$`)

// redactPath masks an escaped path within an object. The table is nil if the script fails to load.
func redactPath(names redact.Names, table *routes.Table, method, path string) string {
	if table == nil || path == "" || path == "/" {
		return redact.Unmatched(path)
	}
	for _, method := range slices.Concat([]string{method}, routes.Methods) { // other methods' routes name parameters too
		match := table.Match(method, path)
		if match.Pattern != "" && match.Moved == "" && !catchAll.MatchString(match.Pattern) {
			return names.Path(match.Pattern, path)
		}
	}
	// The first segment is not safe either if a route such as "GET /{token}" has a masked parameter there.
	for _, pattern := range table.Patterns {
		if names.Path(pattern, "/first") != "/first" {
			return "/" + redact.Mask
		}
	}
	return redact.Unmatched(path)
}

// redactPageURL masks a URL as if it were a request to the object.
func redactPageURL(names redact.Names, table *routes.Table, address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return redact.Mask
	}
	if strings.HasPrefix(u.Path, "/objects/") { // the object's patterns do not line up with such a path
		table = nil
	}
	origin := url.URL{Scheme: u.Scheme, Host: u.Host}
	masked := origin.String() + redactPath(names, table, "GET", u.EscapedPath())
	if u.RawQuery != "" {
		masked += "?" + names.Query(u.RawQuery)
	}
	return masked
}

// RedactMessage masks the headers and body of a request or response that a script built. A body that is neither JSON nor
// a form has no field names, and is returned unchanged.
func RedactMessage(names redact.Names, header []model.Field, body []byte) ([]model.Field, []byte) {
	header = names.Fields(header)
	contentType, boundary := "", ""
	for i, f := range header {
		switch strings.ToLower(f.Name) {
		case "location":
			header[i].Value = names.URL(f.Value)
		case "content-type":
			contentType, _, _ = strings.Cut(strings.ToLower(f.Value), ";")
			_, parameters, _ := mime.ParseMediaType(f.Value) // a malformed header has no boundary
			boundary = parameters["boundary"]
		}
	}
	masked := names.JSON(body)
	switch {
	case masked != nil || len(body) == 0:
		return header, masked
	case contentType == "application/x-www-form-urlencoded":
		return header, []byte(names.Query(string(body)))
	case contentType == "multipart/form-data":
		return header, names.Multipart(body, boundary)
	case strings.HasSuffix(contentType, "/json") || strings.HasSuffix(contentType, "+json"): // malformed JSON
		return header, []byte(redact.Mask)
	}
	return header, body
}

// redactSending masks an outgoing request, which may be nil.
func redactSending(names redact.Names, s *model.OutgoingRequest) {
	if s == nil {
		return
	}
	header, body := RedactMessage(names, s.Header, []byte(s.Body))
	s.URL, s.Header, s.Body = names.URL(s.URL), header, string(body)
}

// RedactDryRun masks a dry run's response and everything that the call would have logged, changed and sent.
func RedactDryRun(names redact.Names, t *model.DryRunResult) {
	t.Result.Header, t.Result.Body = RedactMessage(names, t.Result.Header, t.Result.Body)
	if e := errs.From(t.Err); e != nil && e.Body != nil {
		masked := *e
		masked.Body = names.JSON(e.Body)
		t.Err = &masked
	}
	redactSending(names, t.PendingRequest)
	for i := range t.Log {
		t.Log[i].Fields = names.JSON(t.Log[i].Fields)
	}
	for i := range t.State {
		k := &t.State[i]
		k.Before = redactState(names, k.Key, k.Before)
		k.After = redactState(names, k.Key, k.After)
	}
	for i := range t.Jobs {
		j := &t.Jobs[i]
		j.Payload = names.JSON(j.Payload)
		j.Mail = names.JSON(j.Mail)
		j.Action = names.URL(j.Action)
		redactSending(names, j.Sends)
	}
}

// redactState masks a state value, treating its key as a field name. A missing value stays missing.
func redactState(names redact.Names, key string, value json.RawMessage) json.RawMessage {
	if len(value) > 0 && names.Has(key) {
		return json.RawMessage(`"` + redact.Mask + `"`)
	}
	return names.JSON(value)
}
