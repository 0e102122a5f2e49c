package api

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/time/rate"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

// servePublic serves a request to the public listener, the one with serves = "objects". It offers only /health and calls
// of public objects. The API and its aliases do not exist there, so ?state=true is an ordinary parameter for the script.
func (x *exchange) servePublic() error {
	if x.path() == "/health" {
		return x.run(x.routes.byPattern("/health"), "", "", nil)
	}
	name, err := x.objectName()
	if err != nil {
		host, _ := hostName(x.r.Host)
		return errs.New(errs.NotFound, "no_such_path", "There is nothing at %q: no script names %q in `object.host`. Public objects are at /objects/{id}.", clip(x.r.URL.Path), clip(host))
	}
	object, err := id.ParseObject(name)
	if err != nil {
		return err
	}
	query, err := parseFields(x.r.URL.RawQuery, "query")
	if err != nil {
		return err
	}
	return x.invoke(object, "", query)
}

// checkRate refuses visitors who ask too much. Errors: errs.Busy.
func (x *exchange) checkRate() error {
	if !x.ObjectsOnly || x.Rate == 0 {
		return nil
	}
	return x.limiter.admit(x.r.Context(), x.Client)
}

// rateLimiter bounds what each client address asks for, see https://en.wikipedia.org/wiki/Token_bucket.
type rateLimiter struct {
	perSecond int
	clients   *lru.Cache[netip.Addr, *rate.Limiter]
}

const (
	maxClients = 10_000          // that are known at once; who asked longest ago is forgotten first
	burst      = 10              // seconds whose requests may come at once: a page asks for many files
	maxWait    = 5 * time.Second // for those beyond that: a browser sends few at once, and so the others later
)

// newRateLimiter gives limits of so many requests per second, 0 for none.
func newRateLimiter(perSecond int) *rateLimiter {
	clients, err := lru.New[netip.Addr, *rate.Limiter](maxClients)
	if err != nil {
		panic(err) // it wants a positive size
	}
	return &rateLimiter{perSecond, clients}
}

// admit has the request of a client who asks too fast wait for its turn, and refuses it if that is too far away.
// Of IPv6 the first half of an address counts: a client has all addresses of the other. Errors: errs.Busy.
func (l *rateLimiter) admit(ctx context.Context, client netip.Addr) error {
	if l.perSecond == 0 {
		return nil
	}
	client = transport.ClientKey(client)
	limiter, known := l.clients.Get(client)
	if !known {
		limiter = rate.NewLimiter(rate.Limit(l.perSecond), burst*l.perSecond)
		if before, found, _ := l.clients.PeekOrAdd(client, limiter); found {
			limiter = before // another request came first
		}
	}
	if limiter.Allow() {
		return nil
	}
	turn := limiter.Reserve()
	if wait := turn.Delay(); wait <= maxWait {
		select {
		case <-time.After(wait):
			return nil
		case <-ctx.Done(): // the client has gone away
		}
	}
	turn.Cancel()
	return &errs.Error{Kind: errs.Busy, Code: "rate_limit", RetryAfter: time.Second, Message: "Too many requests came from this address; try again later."}
}

// findClient gives who sent a request, and whether by HTTPS. A proxy on this machine, or one that the settings name, says that
// in X-Forwarded-For and X-Forwarded-Proto. Of several, the last one that is no such proxy is the client: the others it may have
// made up.
func (x *exchange) findClient() (client netip.Addr, secure bool) {
	client, secure = parseAddress(x.r.RemoteAddr), x.r.TLS != nil
	if !x.isProxy(client) {
		return client, secure
	}
	proxies := 1
	for _, seen := range slices.Backward(headerList(x.r.Header["X-Forwarded-For"])) {
		a := parseAddress(strings.TrimSpace(seen))
		if !a.IsValid() {
			break
		}
		if client = a; !x.isProxy(a) {
			break
		}
		proxies++
	}
	// Each trusted proxy may have appended one value. Earlier values come from the client.
	protos := headerList(x.r.Header["X-Forwarded-Proto"])
	trusted := protos[max(0, len(protos)-proxies):]
	return client, secure || slices.ContainsFunc(trusted, isHTTPS)
}

// headerList returns the untrimmed elements of a comma-separated header that may be repeated.
func headerList(values []string) []string {
	if len(values) == 0 {
		return nil
	}
	return strings.Split(strings.Join(values, ","), ",")
}

func isHTTPS(proto string) bool { return strings.EqualFold(strings.TrimSpace(proto), "https") }

// isProxy reports whether to believe what an address says of its clients. That of a unix socket is none.
func (x *exchange) isProxy(a netip.Addr) bool {
	return transport.IsTrustedProxy(a, x.Proxies)
}

// parseAddress reads an address with or without a port; it is invalid for any other text.
func parseAddress(s string) netip.Addr {
	at, err := netip.ParseAddrPort(s)
	a := at.Addr()
	if err != nil {
		a, _ = netip.ParseAddr(strings.Trim(s, "[]"))
	}
	return a.Unmap().WithZone("")
}
