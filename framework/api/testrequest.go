package api

import (
	"context"
	"log/slog"
	"math"
	"net/http"
	"net/netip"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scripttest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/sdk/errs"
)

// The default client addresses for requests made by a test. A test can override the address with X-Forwarded-For.
var (
	testOperator = netip.MustParseAddrPort("127.0.0.1:50000")
	testVisitor  = netip.MustParseAddrPort("192.0.2.1:50000") // reserved for documentation by RFC 5737
)

// ServeTest implements scripttest.ServeFunc. It uses the same handler as for real requests, but with components that can access only the
// test's own station. Visitor requests go through the public listener, and operator requests go through the operator listener.
func ServeTest(site *scripttest.Site, r *http.Request, visitor bool) model.TestResponse {
	scripts := sources.Isolated(site.Scripts)
	c := newComponents(Parts{
		Kernel:    site.Dispatcher,
		Sources:   scripts,
		Views:     observe.NewViews(observe.Options{Redaction: scripts.Access.Redaction}),
		Cluster:   &membership.Standalone{},
		Listeners: events.NewQuota(events.DefaultLimits()),
	})
	c.runner, c.files, c.verifier = site, site.Storage, noTokens{}
	a := newShared(r.Context(), slog.New(slog.DiscardHandler), site.Station, c.Parts)
	a.endless = r.Context() // a call ends with its test
	client := testOperator
	if visitor {
		client = testVisitor
	}
	r.RemoteAddr = client.String()
	l := &listener{shared: a, testSite: site, Serving: Serving{
		ObjectsOnly:    visitor,
		Proxies:        []netip.Prefix{netip.PrefixFrom(testVisitor.Addr(), 32)},
		MaxBody:        listen.DefaultMaxBody,
		MaxVisitorBody: listen.DefaultMaxVisitorBody,
		NoCompression:  true, // a test checks what the script returned
	}}
	// The buffer does not support flushing, which makes an event stream end after its start event. It needs no size limit of its own
	// because scripttest.MaxWritten already bounds the body.
	w := &responseBuffer{header: http.Header{}, limit: math.MaxInt}
	f := frontend{l, c}
	f.ServeHTTP(w, r)
	return model.TestResponse{Status: w.status, Header: w.header, Body: w.body}
}

// noTokens is the verifier used for script tests. It rejects every token.
type noTokens struct{}

// Verify implements verifier.
func (noTokens) Verify(context.Context, token.Kind, string) (*token.Credential, error) {
	return nil, errs.New(errs.Unauthorized, "", "The station's tokens are not valid in a test. Send the request as an operator instead.")
}
