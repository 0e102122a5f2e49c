package transporttest

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/transport"
)

// withMiddleware returns a plain transport that passes each request through f.
func withMiddleware(f func(station http.Handler, w http.ResponseWriter, r *http.Request)) transport.Serve {
	return func(ctx context.Context, ln net.Listener, station http.Handler) error {
		return servePlain(ctx, ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f(station, w, r) }))
	}
}

// mutateRequest returns a faulty transport that modifies each request.
func mutateRequest(change func(r *http.Request)) transport.Serve {
	return withMiddleware(func(station http.Handler, w http.ResponseWriter, r *http.Request) {
		change(r)
		station.ServeHTTP(w, r)
	})
}

// mutateResponse returns a faulty transport that modifies each response.
func mutateResponse(change func(a *httptest.ResponseRecorder)) transport.Serve {
	return withMiddleware(func(station http.Handler, w http.ResponseWriter, r *http.Request) {
		a := httptest.NewRecorder()
		station.ServeHTTP(a, r)
		change(a)
		for name, values := range a.Header() {
			w.Header()[name] = values
		}
		w.WriteHeader(a.Code)
		_, _ = w.Write(a.Body.Bytes())
	})
}

// ignoresOptions accepts any option.
type ignoresOptions struct{ transport.Transport }

func (c ignoresOptions) Configure(ctx context.Context, p plugin.Config) error {
	p.Options = nil
	return c.Transport.Configure(ctx, p)
}

// withoutDeadlines hides the connection's deadline methods, as many wrappers do.
type withoutDeadlines struct{ http.ResponseWriter }

// faults lists transports that each violate one requirement, along with part of the failure message that the suite must report.
var faults = []struct {
	check, want string
	serve       transport.Serve
}{
	{"Plugin", "no_such_option", nil}, // ignoresOptions
	{"Requests", `and status "post"`, mutateRequest(func(r *http.Request) { r.Method = strings.ToLower(r.Method) })},
	{"Requests", `"/objects/a/b`, mutateRequest(func(r *http.Request) { r.URL.RawPath = "" })},
	{"Requests", "?a=1&a=&b=", mutateRequest(func(r *http.Request) { r.URL.RawQuery = r.URL.Query().Encode() })},
	{"Requests", `got header X-Two ["1"]`, mutateRequest(func(r *http.Request) { r.Header.Set("X-Two", r.Header.Get("X-Two")) })},
	{"Requests", `got Host ""`, mutateRequest(func(r *http.Request) { r.Host = "" })},
	{"Requests", "got a body of 0 bytes", mutateRequest(func(r *http.Request) { r.Body = http.NoBody })},
	{"TLS", "Request.TLS is set", mutateRequest(func(r *http.Request) { r.TLS = &tls.ConnectionState{} })},
	{"RemoteAddr", `RemoteAddr is ""`, mutateRequest(func(r *http.Request) { r.RemoteAddr = "" })},
	{"RemoteAddr", "192.0.2.1", mutateRequest(func(r *http.Request) { r.RemoteAddr = r.Header.Get("X-Forwarded-For") + ":1" })},
	{"Responses", `200, want "" "" 404`, mutateResponse(func(a *httptest.ResponseRecorder) { a.Code = 200 })},
	{"Responses", "got header Set-Cookie", mutateResponse(func(a *httptest.ResponseRecorder) { a.Header().Del("Set-Cookie") })},
	{"Responses", "want 256 bytes", mutateResponse(func(a *httptest.ResponseRecorder) {
		a.Body = bytes.NewBuffer(bytes.ToValidUTF8(a.Body.Bytes(), nil))
	})},
	{"Bodies", "echoing a body of 65537 bytes", mutateRequest(func(r *http.Request) {
		r.Body = io.NopCloser(io.LimitReader(r.Body, 64<<10))
	})},
	{"ManyClients", "want 12000 bytes", func() transport.Serve {
		var mu sync.Mutex
		var last []byte
		return mutateResponse(func(a *httptest.ResponseRecorder) {
			mu.Lock()
			defer mu.Unlock()
			last, a.Body = a.Body.Bytes(), bytes.NewBuffer(last)
		})
	}()},
	{"AbortedResponses", `200 and body "part"`, withMiddleware(func(station http.Handler, w http.ResponseWriter, r *http.Request) {
		defer func() { _ = recover() }()
		station.ServeHTTP(w, r)
	})},
	{"Shutdown", "Serve returned while a request was in flight", func(ctx context.Context, ln net.Listener, station http.Handler) error {
		server := http.Server{Handler: station}
		context.AfterFunc(ctx, func() { _ = server.Shutdown(context.Background()) })
		_ = server.Serve(ln)
		return nil
	}},
	{"Shutdown", "new requests are still served", func(ctx context.Context, ln net.Listener, station http.Handler) error {
		late, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		context.AfterFunc(ctx, func() { time.AfterFunc(transport.DrainTime, cancel) })
		return servePlain(late, ln, station)
	}},
	{"Shutdown", "did not complete", func(ctx context.Context, ln net.Listener, station http.Handler) error {
		server := http.Server{Handler: station}
		context.AfterFunc(ctx, func() { _ = server.Close() })
		_ = server.Serve(ln)
		time.Sleep(time.Minute)
		return nil
	}},
	{"Shutdown", "after shutdown, Serve = ", func(ctx context.Context, ln net.Listener, station http.Handler) error {
		return errors.Join(servePlain(ctx, ln, station), ctx.Err())
	}},
	{"ShutdownDeadline", "Serve did not return within DrainTime", func(ctx context.Context, ln net.Listener, station http.Handler) error {
		err := servePlain(ctx, ln, station)
		time.Sleep(2 * time.Second)
		return err
	}},
	{"ClientDisconnect", "not canceled when the client disconnected", mutateRequest(func(r *http.Request) {
		*r = *r.WithContext(context.WithoutCancel(r.Context()))
	})},
	{"StalledClients", "sends nothing is still connected", func(ctx context.Context, ln net.Listener, station http.Handler) error {
		return serveWith(ctx, ln, &http.Server{Handler: station})
	}},
	{"StalledClients", "half a request is still", withMiddleware(func(station http.Handler, w http.ResponseWriter, r *http.Request) {
		station.ServeHTTP(withoutDeadlines{w}, r)
	})},
	{"StalledClients", "another client waited", func(ctx context.Context, ln net.Listener, station http.Handler) error {
		one := make(chan bool, 1) // a mutex would stop the synctest clock
		return withMiddleware(func(station http.Handler, w http.ResponseWriter, r *http.Request) {
			one <- true
			defer func() { <-one }()
			station.ServeHTTP(w, r)
		})(ctx, ln, station)
	}},
	{"FailedListener", "not return after its listener failed", func(ctx context.Context, ln net.Listener, station http.Handler) error {
		_ = servePlain(ctx, ln, station)
		<-ctx.Done()
		return nil
	}},
	{"SocketFile", "removed the socket file", func(ctx context.Context, ln net.Listener, station http.Handler) error {
		defer os.Remove(ln.Addr().String()) //nolint:errcheck // removing the file is the injected fault
		return servePlain(ctx, ln, station)
	}},
}

// TestFaults checks that every check detects the faults injected for it.
func TestFaults(t *testing.T) {
	for _, l := range requirements {
		injected := 0
		for _, f := range faults {
			if f.check != l.name {
				continue
			}
			injected++
			t.Run(l.name+"/"+url.PathEscape(f.want), func(t *testing.T) {
				got := failures(t, l, harness(func() transport.Transport {
					if f.serve == nil {
						return ignoresOptions{plain()}
					}
					return newTransport(f.serve)
				}))
				if !strings.Contains(got, f.want) {
					t.Errorf("the suite reported %q, want %q", got, f.want)
				}
			})
		}
		if injected == 0 {
			t.Errorf("no fault covers the check %s", l.name)
		}
	}
}
