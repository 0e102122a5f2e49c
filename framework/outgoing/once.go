package outgoing

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
)

var errNotResent = errors.New("the connection failed after the request was sent; the server may have processed it")

// isSafe reports whether a request with this method is read-only.
func isSafe(method string) bool { return method == http.MethodGet || method == http.MethodHead }

// resendCheck is the context key of a func() error that fails if the request has already been written.
type resendCheck struct{}

// roundTrip sends one request. If once is set, the request is written at most once.
//
// http.Transport has no option to disable its retries, and clearing GetBody does not prevent them for a request without a body.
// The transport retries in two loops, and each loop needs its own hook:
//   - The outer loop calls Transport.Proxy before each attempt and stops if that fails. See refuseResend.
//   - The HTTP/2 loop calls GotConn before each attempt and checks the context before it writes the headers.
func roundTrip(t *http.Transport, request *http.Request, once bool) (*http.Response, error) {
	if !once {
		return t.RoundTrip(request)
	}
	ctx, cancel := context.WithCancelCause(request.Context()) // Do releases this context by canceling the parent
	var written atomic.Bool
	check := func() error {
		if !written.Load() {
			return nil
		}
		cancel(errNotResent)
		return errNotResent
	}
	traced := httptrace.WithClientTrace(context.WithValue(ctx, resendCheck{}, check), &httptrace.ClientTrace{
		WroteHeaders: func() { written.Store(true) },
		GotConn:      func(httptrace.GotConnInfo) { _ = check() }, // takes effect through the context
	})
	response, err := t.RoundTrip(request.WithContext(traced))
	if err != nil && errors.Is(context.Cause(ctx), errNotResent) {
		return nil, errNotResent
	}
	return response, err
}

// refuseResend is the transport's Proxy function. It never selects a proxy, because the guard would see only the proxy's address.
func refuseResend(request *http.Request) (*url.URL, error) {
	check, ok := request.Context().Value(resendCheck{}).(func() error)
	if !ok {
		return nil, nil
	}
	return nil, check()
}
