package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// Request is a request to the API.
type Request struct {
	Method string // GET if empty
	Path   string // escaped, and may include a query
	Header http.Header
	Body   any // encoded as JSON; nil for none
}

// Response is a successful response from the API.
type Response struct {
	Header http.Header
	JSON   json.RawMessage
}

// Exchange finds the station and sends it one request. Because it looks the station up for each request, it suits commands that keep
// running while a station restarts. It is safe for concurrent use. Unless cmd has --remote or --url, Exchange uses the station that own
// returns. Unlike other commands, it never lets an inherited environment variable select the station.
func Exchange(ctx context.Context, cmd *cobra.Command, own Locate, r Request) (Response, error) {
	var t target
	var err error
	if IsSelectedByFlag(cmd) {
		t, err = findTarget(cmd, own)
	} else {
		t.at, t.from, err = own(cmd)
	}
	if err != nil {
		return Response{}, err
	}
	single := new(cobra.Command) // a call takes its context from its command, and cmd is shared
	single.SetContext(ctx)
	c, err := connect(single, nil, t)
	if err != nil {
		return Response{}, err
	}
	defer c.http.CloseIdleConnections()
	resp, err := c.open(request{method: r.Method, path: r.Path, header: r.Header, json: r.Body})
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	raw, err := c.readBody(resp)
	if err != nil {
		return Response{}, err
	}
	if !json.Valid(raw) {
		return Response{}, c.noStation("its response is not JSON")
	}
	return Response{Header: resp.Header, JSON: raw}, nil
}

// IsSelectedByFlag reports whether --remote or --url selects a station.
func IsSelectedByFlag(cmd *cobra.Command) bool {
	return cli.Is(cmd, "remote") || cli.Text(cmd, "url") != ""
}

// HasCode reports whether err is an error response with the given error code.
func HasCode(err error, code string) bool {
	f, ok := errors.AsType[*failure](err)
	return ok && f.body.Code == code
}
