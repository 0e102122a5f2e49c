package transport

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// hostNamesAddr is the RemoteAddr that identifies a request sent by HostNames. RemoteAddr is the only part of a request that a client
// cannot choose, so a client cannot forge such a request.
const hostNamesAddr = "transport:host-names"

// maxHostNamesBytes limits the total size of the host names that HostNames returns.
const maxHostNamesBytes = 16 << 20

// HostNames returns the lowercase host names and IP addresses that the station serves: its own name, if it has one, followed by the
// names of its sites. A transport that obtains TLS certificates must obtain them only for these names. The list changes
// whenever a script is saved. station is the handler that was passed to Serve.
func HostNames(ctx context.Context, station http.Handler) ([]string, error) {
	r := &http.Request{
		Method: http.MethodOptions, URL: &url.URL{Path: "*"}, Host: "localhost", RemoteAddr: hostNamesAddr,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{}, Body: http.NoBody,
	}
	res := Do(station, r.WithContext(ctx), maxHostNamesBytes)
	if res.Status != http.StatusOK {
		return nil, fmt.Errorf("cannot list the station's host names: %s", res.Body)
	}
	return strings.Fields(string(res.Body)), nil
}

// WithHostNames returns a handler that responds to HostNames with the result of list and passes all other requests to station. It is used
// by the kernel and is also available for testing transports.
func WithHostNames(station http.Handler, list func(context.Context) ([]string, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.RemoteAddr != hostNamesAddr {
			station.ServeHTTP(w, r)
			return
		}
		names, err := list(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, strings.Join(names, "\n")) // fails only if the transport is gone
	})
}
