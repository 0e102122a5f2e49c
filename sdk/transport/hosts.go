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

// tenantAddr is like hostNamesAddr for HasTenant.
const tenantAddr = "transport:tenant"

// maxHostNamesBytes limits the total size of the host names that HostNames returns.
const maxHostNamesBytes = 16 << 20

// HostNames returns the lowercase host names and IP addresses that the station serves: its own name, if it has one, followed by the
// names of its sites. A transport that obtains TLS certificates must obtain them only for these names. The list changes
// whenever a script is saved. station is the handler that was passed to Serve.
//
// A name such as "*.example.com" stands for the names that HasTenant confirms: those under it, and its tenants' own domains.
func HostNames(ctx context.Context, station http.Handler) ([]string, error) {
	res := Do(station, internalRequest(ctx, hostNamesAddr, "localhost"), maxHostNamesBytes)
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

// HasTenant reports whether a lowercase host name that is not in HostNames belongs to an existing instance.
func HasTenant(ctx context.Context, station http.Handler, name string) (bool, error) {
	res := Do(station, internalRequest(ctx, tenantAddr, name), maxHostNamesBytes)
	if res.Status != http.StatusOK && res.Status != http.StatusNotFound {
		return false, fmt.Errorf("cannot look up the host name %s: %s", name, res.Body)
	}
	return res.Status == http.StatusOK, nil
}

// WithTenants is like WithHostNames, but responds to HasTenant.
func WithTenants(station http.Handler, has func(ctx context.Context, name string) (bool, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.RemoteAddr != tenantAddr {
			station.ServeHTTP(w, r)
			return
		}
		found, err := has(r.Context(), r.Host)
		switch {
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		case found:
			w.WriteHeader(http.StatusOK)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	})
}

func internalRequest(ctx context.Context, addr, host string) *http.Request {
	r := &http.Request{
		Method: http.MethodOptions, URL: &url.URL{Path: "*"}, Host: host, RemoteAddr: addr,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{}, Body: http.NoBody,
	}
	return r.WithContext(ctx)
}
