package client

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// callMethods lists the HTTP methods that an object can handle.
var callMethods = []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}

func runObject(c *call) error {
	r, err := c.buildRequest(request{path: "/objects/" + c.arg(0)})
	if err != nil {
		return err
	}
	resp, err := c.send(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	err = c.printResult(resp)
	c.printSourceError()
	return err
}

// field is an argument of the form KEY=VALUE, KEY:=JSON or KEY@FILE.
type field struct {
	name  string
	text  string
	value json.RawMessage // set for KEY:=JSON
	file  string          // set for KEY@FILE
}

// parseField parses KEY=VALUE or KEY:=JSON. If arg has neither form, the error reads "<arg> is <otherwise>".
func parseField(arg, otherwise string) (field, error) {
	name, text, ok := strings.Cut(arg, "=")
	if !ok || name == "" || name == ":" {
		return field{}, cli.Usage("%q is %s", cli.Visible(arg, ""), otherwise)
	}
	if !utf8.ValidString(arg) {
		return field{}, cli.Usage("the field %q is not valid UTF-8", cli.Visible(name, ""))
	}
	bare, isJSON := strings.CutSuffix(name, ":")
	if !isJSON {
		return field{name: name, text: text}, nil
	}
	if !json.Valid([]byte(text)) {
		key := cli.Visible(bare, "")
		return field{}, cli.Usage("the value of %q is not valid JSON; use %s=VALUE to send a string", key, key)
	}
	return field{name: bare, text: text, value: json.RawMessage(text)}, nil
}

// buildRequest completes r from the arguments after the object ID: an optional method, an optional path, and fields. The
// fields are sent in the request body if possible, and in the query string otherwise.
func (c *call) buildRequest(r request) (_ request, err error) {
	r.method = "GET"
	rest, hasData := c.args[1:], c.Flags().Changed("data")
	named := len(rest) > 0 && slices.Contains(callMethods, strings.ToUpper(rest[0]))
	if named {
		r.method, rest = strings.ToUpper(rest[0]), rest[1:]
	}
	if len(rest) > 0 && strings.HasPrefix(rest[0], "/") {
		// A remote station's proxy would route a request for the site, and its token, to a different host.
		if r.site != "" || api.IsHostName(c.args[0]) && (c.token == "" || !c.isRemote) {
			r.site, r.path = c.args[0], ""
		}
		r.path, rest = r.path+rest[0], rest[1:]
	}
	var fields []field
	hasFile := false
	for _, arg := range rest {
		var f field
		if i := strings.IndexAny(arg, "=@"); i > 0 && arg[i] == '@' && i+1 < len(arg) {
			f, hasFile = field{name: arg[:i], file: arg[i+1:]}, true
		} else if f, err = parseField(arg,
			"neither a method ("+strings.Join(callMethods, ", ")+") nor KEY=VALUE, KEY:=JSON or KEY@FILE"); err != nil {
			return r, err
		}
		if f.file == "-" && slices.ContainsFunc(fields, func(o field) bool { return o.file == "-" }) {
			return r, cli.Usage("standard input can be attached only once")
		}
		c.warnIfCurlUpload(f)
		fields = append(fields, f)
	}
	if !named && (hasData || hasFile) {
		r.method = "POST"
	}
	bare := r.method == "GET" || r.method == "HEAD" || r.method == "OPTIONS"
	asJSON := !bare && !hasData && !hasFile
	if i := slices.IndexFunc(fields, func(f field) bool { return f.value != nil }); i >= 0 && !asJSON {
		const format = "KEY:=JSON works only when the fields are sent as a JSON body; use %s=VALUE"
		return r, cli.Usage(format, cli.Visible(fields[i].name, ""))
	}
	rollback := slices.ContainsFunc(fields, field.isRollback)
	switch {
	case bare && (hasData || hasFile):
		return r, cli.Usage("%s requests cannot have a body; use POST or PUT to send -d or a file", r.method)
	case hasData && hasFile:
		return r, cli.Usage("-d cannot be combined with KEY@FILE")
	case hasFile:
		r.header, r.body = c.form(fields)
	case hasData:
		var text []byte
		text, err = c.data()
		r.header, r.body = http.Header{"Content-Type": {"application/json"}}, bytes.NewReader(text)
		var sent struct{ Action string }
		rollback = rollback || json.Unmarshal(text, &sent) == nil && sent.Action == "rollback"
	case asJSON && len(fields) > 0:
		r.json, err = jsonOf(fields)
	}
	if err == nil && (bare || hasData) {
		err = r.addQuery(fields)
	}
	if err == nil && r.hasAliases() && r.method == "POST" && rollback {
		err = cli.Usage(`a POST with action=rollback is handled by the station and never reaches the object; use "station rollback"`)
	}
	return r, err
}

// warnIfCurlUpload warns about KEY=@FILE, which attaches a file in curl but is an ordinary string here.
func (c *call) warnIfCurlUpload(f field) {
	path, ok := strings.CutPrefix(f.text, "@")
	if !ok {
		return
	}
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		name, path := cli.Visible(f.name, ""), cli.Visible(path, "")
		c.warn(fmt.Sprintf("%s=@%s sends a string; to attach the file, use %[1]s@%[2]s", name, path))
	}
}

// hasAliases reports whether r is for /objects/ID itself, where the station intercepts some parameters.
func (r *request) hasAliases() bool {
	path, _, _ := strings.Cut(r.path, "?")
	return r.site == "" && strings.Count(strings.TrimSuffix(path, "/"), "/") == 2
}

func (f field) isRollback() bool {
	return f.name == "action" && (f.value == nil && f.text == "rollback" || string(f.value) == `"rollback"`)
}

// commandsFor maps each alias flag of /objects/{id} to the equivalent command, if there is one.
var commandsFor = map[string]string{
	"source":   "source",
	"versions": "versions",
	"version":  "source --version",
	"state":    "state ls",
	"files":    "files ls",
	"file":     "files get",
	"logs":     "logs",
}

// addQuery appends fields to the query. For /objects/ID it rejects the alias flags, which the station would intercept.
func (r *request) addQuery(fields []field) error {
	for _, f := range fields {
		name, text := cli.Visible(f.name, ""), cli.Visible(f.text, "")
		if r.hasAliases() && api.IsAliasFlag(r.method, f.name, f.text) {
			use := "send it in a JSON body"
			if command := commandsFor[f.name]; command != "" {
				use = fmt.Sprintf("use \"station %s\" instead, or %s", command, use)
			}
			return cli.Usage("%s=%s in the query string is handled by the station and never reaches the object; %s", name, text, use)
		}
		r.path = query(r.path, f.name, f.text)
	}
	return nil
}

// jsonOf converts fields to a JSON body.
func jsonOf(fields []field) (map[string]any, error) {
	body := map[string]any{}
	for _, f := range fields {
		if _, twice := body[f.name]; twice {
			return nil, cli.Usage("duplicate field %q; a JSON body can contain each field only once", cli.Visible(f.name, ""))
		}
		body[f.name] = f.text
		if f.value != nil {
			body[f.name] = f.value
		}
	}
	return body, nil
}

// data returns the body that -d specifies, unchanged.
func (c *call) data() ([]byte, error) {
	text := c.text("data")
	if file, isFile := strings.CutPrefix(text, "@"); isFile || text == "-" {
		return c.readInput(file)
	}
	return []byte(text), nil
}

// form returns a multipart body that streams the fields and files.
func (c *call) form(fields []field) (http.Header, io.Reader) {
	body, w := io.Pipe()
	form := multipart.NewWriter(w)
	// The Expect header avoids sending a body that the station would reject.
	header := http.Header{"Content-Type": {form.FormDataContentType()}, "Expect": {"100-continue"}}
	go func() {
		var err error
		for _, f := range fields {
			if err == nil {
				err = c.writePart(form, f)
			}
		}
		w.CloseWithError(cmp.Or(err, form.Close()))
	}()
	return header, body
}

// writePart writes a field or a file to a form.
func (c *call) writePart(form *multipart.Writer, f field) error {
	if f.file == "" {
		return form.WriteField(f.name, f.text)
	}
	in, err := c.input(f.file)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // read-only
	name := filepath.Base(f.file)
	part, err := form.CreatePart(textproto.MIMEHeader{
		"Content-Disposition": {multipart.FileContentDisposition(f.name, name)}, "Content-Type": {mediaOf(name)},
	})
	if err == nil {
		_, err = io.Copy(part, in)
	}
	return err
}

// printResult prints an object's response. An error from the station is returned without being printed. If the object
// sent its own error response, printResult prints the body and also returns an error.
func (c *call) printResult(resp *http.Response) error {
	if c.is("include") {
		c.printHead(resp)
	}
	if resp.StatusCode < 400 {
		return c.printBody(resp, resp.Body)
	}
	raw, err := c.readBody(resp)
	switch {
	case err != nil:
		return err
	case resp.Request.Method == http.MethodHead: // the response has no body
		return cli.Exit(exitCode(resp), fmt.Errorf("the response status is %s", cli.Visible(resp.Status, "")))
	case !fromObject(resp) || isFailure(raw):
		return c.decodeError(resp, raw)
	}
	return cmp.Or(c.printBody(resp, bytes.NewReader(raw)),
		error(cli.Exit(cli.Refused, fmt.Errorf("the object returned status %s", cli.Visible(resp.Status, "")))))
}

// printHead prints the status line and headers of a response.
func (c *call) printHead(resp *http.Response) {
	out := c.OutOrStdout()
	fmt.Fprintln(out, resp.Proto, cli.Visible(resp.Status, ""))
	for _, name := range slices.Sorted(maps.Keys(resp.Header)) {
		fmt.Fprintf(out, "%s: %s\n", name, cli.Visible(strings.Join(resp.Header[name], ", "), ""))
	}
	fmt.Fprintln(out)
}

// isFailure reports whether raw is exactly a station error body, so that printing its message loses nothing.
func isFailure(raw []byte) bool {
	var f apitypes.Error
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	return d.Decode(&f) == nil && f.Status == "error" && f.Message != ""
}

// printBody prints a response body. It formats the body for a terminal, and copies it unchanged otherwise.
func (c *call) printBody(resp *http.Response, body io.Reader) error {
	out := c.OutOrStdout()
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")) // empty if malformed
	switch {
	case !cli.IsTerminal(out):
		_, err := io.Copy(out, body)
		return err
	case resp.ContentLength == 0 || resp.StatusCode == http.StatusNoContent || resp.Request.Method == http.MethodHead:
		return nil
	case media == "application/json" || strings.HasSuffix(media, "+json"):
		return cli.PrintJSON(out, body)
	case media == "text/event-stream":
		return cli.PrintLines(out, body)
	case strings.HasPrefix(media, "text/") || strings.HasSuffix(media, "+xml"):
		return cli.PrintText(out, body)
	}
	fmt.Fprintf(c.ErrOrStderr(), "station: binary response (%s) not shown on a terminal; redirect it with > FILE\n",
		cli.Visible(cmp.Or(media, "no content type"), ""))
	return nil // the call itself succeeded
}
