package transporttest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/transport"
)

// plain returns a correct transport that serves HTTP with net/http.
func plain() transport.Transport { return newTransport(servePlain) }

func newTransport(serve transport.Serve) transport.Transport {
	return transport.New(plugin.Info{Name: "plain", Version: "1"}, func(plugin.Values) (transport.Serve, error) { return serve, nil })
}

func servePlain(ctx context.Context, ln net.Listener, station http.Handler) error {
	return serveWith(ctx, ln, &http.Server{Handler: station, ReadHeaderTimeout: time.Minute, IdleTimeout: time.Minute})
}

func serveWith(ctx context.Context, ln net.Listener, server *http.Server) error {
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(ln) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), transport.DrainTime)
	defer cancel()
	if server.Shutdown(drain) != nil {
		return server.Close()
	}
	return nil
}

func harness(fresh func() transport.Transport) Harness {
	return Harness{New: fresh, Client: func(dial Dial) http.RoundTripper { return &http.Transport{DialContext: dial} }}
}

func TestPlain(t *testing.T) { Run(t, harness(plain)) }

// stubbornClient ignores the request's context and keeps waiting for a response.
type stubbornClient struct{ dial Dial }

func (d stubbornClient) RoundTrip(*http.Request) (*http.Response, error) {
	conn, err := d.dial(context.Background(), "", "")
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // nothing was sent
	_, err = conn.Read(make([]byte, 1))
	return nil, err
}

// TestClientIgnoringContext checks that the suite reports a timeout instead of hanging when a client ignores the request's context.
func TestClientIgnoringContext(t *testing.T) {
	silent := func(_ context.Context, ln net.Listener, _ http.Handler) error {
		for {
			c, err := ln.Accept()
			if err != nil {
				return err
			}
			defer c.Close() //nolint:errcheck // stays open until the test ends
		}
	}
	h := harness(func() transport.Transport { return newTransport(silent) })
	h.Client = func(dial Dial) http.RoundTripper { return stubbornClient{dial} }
	got := failures(t, requirement{"Responses", checkResponses, everywhere}, h)
	if !strings.Contains(got, "i/o timeout") {
		t.Errorf("the suite reported %q, want a timeout", got)
	}
}

// failures runs one check against a faulty transport and returns the failures that the check reports.
func failures(t *testing.T, r requirement, h Harness) string {
	rec := &recorder{}
	r.run(t, h, func(s *station) {
		rec.TB, s.TB = s.TB, rec
		var checked sync.WaitGroup
		checked.Go(func() { r.check(s) })
		checked.Wait()
	})
	return rec.text
}

// recorder records failures instead of failing the test.
type recorder struct {
	testing.TB
	mu   sync.Mutex
	text string
}

func (t *recorder) Errorf(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text += fmt.Sprintf(format+"\n", args...)
}

func (t *recorder) Fatalf(format string, args ...any) {
	t.Errorf(format, args...)
	runtime.Goexit()
}
