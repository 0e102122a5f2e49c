// Package client implements the commands that talk to a running station, using only its HTTP API. target.go selects
// the station, client.go sends requests, command.go defines the command type, and the other files hold the commands by topic.
package client

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/sdk/id"
)

// responseTimeout is how long to wait for a station's response headers. It is longer than the maximum value of limits.call_time.
const responseTimeout = 7 * time.Minute

// Locate returns the address of the station that uses the configured data folder, as http://HOST:PORT or unix:PATH. It
// also returns the path of the file that held the address.
type Locate func(cmd *cobra.Command) (at, from string, err error)

// Flags adds the flags --url and --remote, which select the station.
func Flags(f *pflag.FlagSet) {
	f.String("url", "",
		"station address: http://HOST:PORT or unix:PATH (default $"+URLVariable+", or the station that uses your data folder)")
	f.Bool("remote", false, "connect to the station linked to the current folder (see \"station login\")")
}

// call is one invocation of a command, together with the command's connection to the station.
type call struct {
	*cobra.Command
	args   []string
	object string // API path of the object that the first argument names

	target   // at is the address as shown in messages, without a password
	http     *http.Client
	base     string // URL prefix for request paths
	isRemote bool   // the station is linked, or on another machine
}

// newCall returns the state for one run of a command, connected to the station that findTarget selects.
func newCall(cmd *cobra.Command, args []string, own Locate) (*call, error) {
	t, err := findTarget(cmd, own)
	if err != nil {
		return nil, err
	}
	return connect(cmd, args, t)
}

// connect is like newCall, but uses the given target. Its HTTP client never follows redirects, so the token is never sent to another
// origin.
func connect(cmd *cobra.Command, args []string, t target) (*call, error) {
	at, from := t.at, t.from
	wire := http.DefaultTransport.(*http.Transport).Clone()
	wire.ResponseHeaderTimeout = responseTimeout
	wire.ExpectContinueTimeout = responseTimeout // a station always accepts or rejects a body explicitly
	wire.DisableCompression = true
	c := &call{Command: cmd, args: args, target: t, http: &http.Client{
		Transport:     wire,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	if strings.HasPrefix(at, "unix:") {
		socket, err := listen.Parse(at, "")
		if err != nil {
			return nil, cli.Usage("%s: %w", from, err)
		}
		c.base, c.at = "http://localhost", socket.String()
		wire.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, socket.Network, socket.Text)
		}
		return c, nil
	}
	u, err := url.Parse(at)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		// Do not quote the address: it may contain a password.
		return nil, cli.Usage("%s is not a valid station address; use the form http://127.0.0.1:8001 or unix:PATH", from)
	}
	if t.token != "" && u.User != nil {
		return nil, cli.Usage("%s contains a user name, which cannot be combined with %s", from, tokenVariable)
	}
	if t.token != "" && u.Scheme == "http" {
		restrictToPrivate(wire)
	}
	c.base, c.at = strings.TrimSuffix(u.String(), "/"), u.Redacted()
	c.isRemote = t.linked || !listen.IsLoopback(u.Hostname())
	return c, nil
}

// objectsPath is the API path that lists the objects. It is also the path prefix for all per-object operations.
const objectsPath = "/api/objects"

// objectPath returns the API path of the object that an argument names, as ID or ID@STATION.
func objectPath(arg string) (string, error) {
	if err := refuseWildcard(arg); err != nil {
		return "", err
	}
	if _, _, err := id.ParseAddress(arg); err != nil {
		return "", cli.Exit(cli.Misused, err)
	}
	return objectsPath + "/" + arg, nil
}

// query appends query parameters to a path. params alternates names and values.
func query(path string, params ...string) string {
	for i := 0; i < len(params); i += 2 {
		sep := "&"
		if !strings.Contains(path, "?") {
			sep = "?"
		}
		path += sep + url.QueryEscape(params[i]) + "=" + url.QueryEscape(params[i+1])
	}
	return path
}

// request is a request to a station. The default method is GET.
type request struct {
	method string
	site   string // the object whose site is requested; empty for the station's own paths
	path   string // escaped, and may include a query
	header http.Header
	json   any           // the body, to be encoded as JSON; nil for none
	body   io.Reader     // a streamed body, instead of json
	size   int64         // length of body, so that the station can reject an oversized body early; 0 if unknown
	sent   *cli.Progress // the request's progress, cleared before the response is printed; may be nil
}

// getJSON sends a GET request and decodes the JSON response.
func (c *call) getJSON(path string, result any) error { return c.do(request{path: path}, result) }

// do sends a request and decodes the JSON response.
func (c *call) do(r request, result any) error {
	resp, err := c.open(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	raw, err := c.readBody(resp)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(raw, result); err != nil {
		return c.noStation("%w", err)
	}
	return nil
}

// open sends a request and returns the response if its status is 2xx, and an error otherwise. The caller must close the
// body.
func (c *call) open(r request) (*http.Response, error) {
	resp, err := c.send(r)
	if err == nil && resp.Header.Get(apitypes.StateLostHeader) != "" {
		fmt.Fprintf(c.ErrOrStderr(), "Warning: %s has lost data, so rows may be missing. %s\n",
			cli.Visible(resp.Header.Get(apitypes.StateLostHeader), ""), c.withTarget(`Run "station health" for the next steps.`))
	}
	if err == nil && resp.Header.Get(apitypes.RestoreUnfinishedHeader) != "" {
		const warning = `Warning: A restore or a rename has not finished, so objects may be missing. Run "station health".`
		fmt.Fprintln(c.ErrOrStderr(), c.withTarget(warning))
	}
	if err != nil || resp.StatusCode >= 200 && resp.StatusCode <= 299 {
		return resp, err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	raw, err := c.readBody(resp)
	if err != nil {
		return nil, err
	}
	return nil, c.decodeError(resp, raw)
}

// maxResponse is the size limit in bytes for a response that is held in memory. Tests lower it.
var maxResponse = 512 << 20

// readBody returns a response's body. The limit keeps a faulty or hostile server from using up this machine's memory.
func (c *call) readBody(resp *http.Response) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(resp.Body, int64(maxResponse)+1))
	if err != nil {
		return nil, c.unreachable(err)
	}
	if len(raw) > maxResponse {
		return nil, c.noStation("its response is larger than %s", cli.Size(int64(maxResponse)))
	}
	return raw, nil
}

// send sends a request and returns the response regardless of its status.
func (c *call) send(r request) (*http.Response, error) {
	header := r.header.Clone()
	if header == nil {
		header = http.Header{}
	}
	if c.token != "" {
		header.Set("Authorization", "Bearer "+c.token)
	}
	if r.json != nil {
		text, err := json.Marshal(r.json)
		if err != nil {
			return nil, err
		}
		r.body = bytes.NewReader(text)
		header.Set("Content-Type", "application/json")
	}
	req, err := http.NewRequestWithContext(c.Context(), r.method, c.base+r.path, r.body)
	if err != nil {
		return nil, err
	}
	req.Header = header
	if r.site != "" {
		req.Host = model.LocalHost(id.Object(r.site))
		if port := req.URL.Port(); port != "" {
			req.Host += ":" + port
		}
	}
	if r.size > 0 {
		req.ContentLength = r.size
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, c.unreachable(err)
	}
	return resp, nil
}

// unreachable returns the error for a missing or incomplete response.
func (c *call) unreachable(err error) error {
	if c.Context().Err() != nil { // the user interrupted the command
		return c.Context().Err()
	}
	if file, ok := errors.AsType[*fs.PathError](err); ok { // reading the request body failed, so the station discards the request
		return file
	}
	if wrong, ok := errors.AsType[cli.Error](err); ok { // from reading the request body, or from restrictToPrivate
		return wrong
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // the wrapper repeats the address
	}
	advice := "check that the station is running, or set --url"
	if c.linked {
		advice = "check that the URL is correct and that the station is running"
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		advice = "to trust a private certificate authority, add it to the system's certificates or, on Linux, set SSL_CERT_FILE"
	}
	return cli.Exit(cli.Unreachable, fmt.Errorf("cannot reach a station at %s (from %s): %w; %s", c.at, c.from, err, advice))
}

// noStation returns the error for a response that a station would never send.
func (c *call) noStation(format string, args ...any) error {
	return cli.Exit(cli.Unreachable, fmt.Errorf("%s does not appear to be a station: "+format, append([]any{c.at}, args...)...))
}

// failure is an error response from a station.
type failure struct {
	body apitypes.Error
	http int // the HTTP status
}

// Error returns the message, prefixed with the script's line number unless the message already includes that number.
func (f *failure) Error() string {
	if f.body.Line > 0 && !strings.Contains(f.body.Message, fmt.Sprintf(":%d:", f.body.Line)) {
		return fmt.Sprintf("line %d: %s", f.body.Line, f.body.Message)
	}
	return f.body.Message
}

// ErrorCode returns the station's error code.
func (f *failure) ErrorCode() string { return f.body.Code }

// decodeError converts an error response into an error with an exit code.
func (c *call) decodeError(resp *http.Response, raw []byte) error {
	if c.token != "" { // a proxy's error may quote the request's headers
		raw = bytes.ReplaceAll(raw, []byte(c.token), []byte("[token]"))
	}
	f := &failure{http: resp.StatusCode}
	if err := json.Unmarshal(raw, &f.body); err != nil || f.body.Message == "" {
		return c.noStation("%d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	if !fromObject(resp) && isDenial(f.body.Code) {
		return c.denied(f)
	}
	f.body.Message = c.withTarget(f.body.Message)
	e := cli.Exit(exitCode(resp), f)
	e.Detail = f.body.Traceback
	return e
}

// exitCode returns the exit code for an error response.
func exitCode(resp *http.Response) int {
	switch {
	case fromObject(resp):
		return cli.Refused
	case resp.StatusCode == http.StatusNotFound:
		return cli.NotFound
	case resp.StatusCode == http.StatusUnauthorized, resp.StatusCode == http.StatusForbidden:
		return cli.Denied
	}
	return cli.Failed
}

// fromObject reports whether an error came from the object: its script refused the call, failed, hit a limit or does
// not load. The status and code do not identify the source, because a script can set both.
func fromObject(resp *http.Response) bool { return resp.Header.Get("X-Error-From") == "object" }
