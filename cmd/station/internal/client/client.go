// Package client has the commands that ask a running station, over its HTTP API alone. client.go
// sends and reads; command.go says what a command is; the other files are the commands by subject.
package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/sdk/id"
)

// URLVariable names the station that commands ask.
const URLVariable = "STATION_URL"

// answerTime is how long a station may take to begin an answer. A call of an object has 5 s.
const answerTime = time.Minute

// Locate says where the station answers that runs on the data folder of the settings,
// http://HOST:PORT or unix:PATH, and which file says that.
type Locate func(cmd *cobra.Command) (at, from string, err error)

// Flags adds --url, which names the station that a command asks.
func Flags(f *pflag.FlagSet) {
	f.String("url", "", "address of the station, http://HOST:PORT or unix:PATH (default $"+URLVariable+", else the station that runs on your data folder)")
}

// call is one call of a command, and the station that it asks.
type call struct {
	*cobra.Command
	args   []string
	object string // API path of the object that the first argument names

	http *http.Client
	base string // what stands before the path of a request
	at   string // the address, as messages name it
	from string // who gave it: "--url", "data/address"
}

// newCall gives a call that asks the station where --url says, else STATION_URL, else the one that
// own finds.
func newCall(cmd *cobra.Command, args []string, own Locate) (*call, error) {
	at, from := cli.Text(cmd, "url"), "--url"
	if at == "" {
		at, from = os.Getenv(URLVariable), URLVariable
	}
	if at == "" {
		var err error
		if at, from, err = own(cmd); err != nil {
			return nil, err
		}
	}
	wire := http.DefaultTransport.(*http.Transport).Clone()
	wire.ResponseHeaderTimeout = answerTime
	wire.ExpectContinueTimeout = answerTime // a station always says whether it takes a body
	wire.DisableCompression = true
	c := &call{Command: cmd, args: args, from: from, http: &http.Client{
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
		return nil, cli.Usage("%s is no address of a station: write it as http://127.0.0.1:8001 or unix:PATH", from) // what it is may hold a password
	}
	c.base, c.at = strings.TrimSuffix(u.String(), "/"), u.Redacted()
	return c, nil
}

// objectsPath lists the objects, and is the prefix of all operations on one object.
const objectsPath = "/api/objects"

// objectPath returns the API path of the object that an argument names, as ID or ID@STATION.
func objectPath(arg string) (string, error) {
	if _, _, err := id.ParseAddress(arg); err != nil {
		return "", cli.Exit(cli.Misused, err)
	}
	return objectsPath + "/" + arg, nil
}

// query adds parameters to a path. They come as name and value in turn.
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

// request is what is asked of a station. GET is the default method.
type request struct {
	method string
	site   string // the object whose website has the path; empty for the station's own paths
	path   string // may hold a query; its variable parts are escaped
	header http.Header
	json   any           // the body, for encoding/json; nil for none
	body   io.Reader     // instead of json; it is sent as it is read
	size   int64         // of body, by which a station refuses at once what is too large; 0 if unknown
	sent   *cli.Progress // of body, which ends before the answer is printed; nil for none
}

// ask asks for what is at a path, and decodes the answer.
func (c *call) ask(path string, answer any) error { return c.do(request{path: path}, answer) }

// do sends a request and decodes its answer, which is JSON.
func (c *call) do(r request, answer any) error {
	resp, err := c.open(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		return c.unreachable(err)
	}
	if err := json.Unmarshal(raw, answer); err != nil {
		return c.noStation("%w", err)
	}
	return nil
}

// open sends a request and gives an answer that is no error; its Body is to be closed.
func (c *call) open(r request) (*http.Response, error) {
	resp, err := c.send(r)
	if err != nil || resp.StatusCode >= 200 && resp.StatusCode <= 299 {
		return resp, err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, c.unreachable(err)
	}
	return nil, c.refusal(resp, raw)
}

// send sends a request and gives the answer, whatever its status.
func (c *call) send(r request) (*http.Response, error) {
	header := r.header.Clone()
	if header == nil {
		header = http.Header{}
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
		req.Host = r.site + ".localhost"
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

// unreachable says that no station has answered, or not to the end.
func (c *call) unreachable(err error) error {
	if c.Context().Err() != nil { // an interrupt
		return c.Context().Err()
	}
	if file, ok := errors.AsType[*fs.PathError](err); ok { // the body could not be read, so that the station keeps nothing of it
		return file
	}
	if wrong, ok := errors.AsType[cli.Error](err); ok { // as above
		return wrong
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // the rest says the address again
	}
	return cli.Exit(cli.Unreachable, fmt.Errorf("no station answers at %s (from %s; is it running? --url names another): %w", c.at, c.from, err))
}

// noStation is an answer that no station gives.
func (c *call) noStation(format string, args ...any) error {
	return cli.Exit(cli.Unreachable, fmt.Errorf("%s does not answer like a station: "+format, append([]any{c.at}, args...)...))
}

// failure is an error response from a station.
type failure struct {
	body apitypes.Error
	http int // status
}

// Error is the sentence, with the script's line where that does not name one.
func (f *failure) Error() string {
	if f.body.Line > 0 && !strings.Contains(f.body.Message, fmt.Sprintf(":%d:", f.body.Line)) {
		return fmt.Sprintf("line %d: %s", f.body.Line, f.body.Message)
	}
	return f.body.Message
}

// refusal is the error that a station has answered with.
func (c *call) refusal(resp *http.Response, raw []byte) error {
	f := &failure{http: resp.StatusCode}
	if err := json.Unmarshal(raw, &f.body); err != nil || f.body.Message == "" {
		return c.noStation("%d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	e := cli.Exit(exitCode(resp), f)
	e.Detail = f.body.Traceback
	return e
}

// exitCode gives that of a command whose answer is an error.
func exitCode(resp *http.Response) int {
	switch {
	case fromObject(resp):
		return cli.Refused
	case resp.StatusCode == http.StatusNotFound:
		return cli.NotFound
	}
	return cli.Failed
}

// fromObject reports whether the object is to blame for an error: its script refused, failed, met a
// limit or does not load. A script chooses the status and the code of its errors, so that these do not tell.
func fromObject(resp *http.Response) bool { return resp.Header.Get("X-Error-From") == "object" }
