package api

import (
	"context"
	"net/netip"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/internal/perclient"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

// servePublic serves a request to the public listener (configured with serves = "objects"). This listener offers only the health checks
// and calls to public objects. The API and its aliases are not available, so ?state=true is passed to the script as an ordinary parameter.
func (x dispatcher) servePublic() error {
	if path := x.path(); path == "/health" || path == "/health/ready" || path == "/health/status" {
		return x.run(x.routes.byPattern(path), "", "", nil)
	}
	if x.Mount == "" {
		host, _ := hostName(x.r.Host)
		return errs.New(errs.NotFound, "no_such_path",
			"There is nothing at %q, because no script lists %q in `object.host`. Public objects are at /objects/{id}.",
			clip(x.r.URL.Path), clip(host))
	}
	object, err := id.ParseObject(x.objectName())
	if err != nil {
		return err
	}
	query, err := parseFields(x.r.URL.RawQuery, "query")
	if err != nil {
		return err
	}
	return x.invoke(object, "", query)
}

// checkRate applies the public listener's rate limit. It returns errs.Busy if the client exceeds the limit. Tokens that
// can deploy are exempt.
func (x dispatcher) checkRate() error {
	if !x.ObjectsOnly || x.Rate == 0 || x.Caller.Has(id.RoleOperator) {
		return nil
	}
	if isSocketMessage(x.r) {
		return x.messages.admit(x.r.Context(), x.Client)
	}
	return x.limiter.admit(x.r.Context(), x.Client)
}

// rateLimiter limits the request rate of each client address. See https://en.wikipedia.org/wiki/Token_bucket.
type rateLimiter struct {
	perSecond int
	clients   perclient.Table[netip.Addr, *rate.Limiter]
}

const (
	maxClients = 10_000          // clients tracked at once; the least recently seen is evicted
	burst      = 10              // bucket size, in seconds' worth of requests, because one page loads many files
	maxWait    = 5 * time.Second // maximum delay once the burst is used up; delaying also slows a browser's later requests
)

// newRateLimiter returns a limiter for perSecond requests per second. Zero means no limit.
func newRateLimiter(perSecond int) *rateLimiter {
	clients := perclient.New[netip.Addr](maxClients, func() *rate.Limiter {
		return rate.NewLimiter(rate.Limit(perSecond), burst*perSecond)
	})
	return &rateLimiter{perSecond, clients}
}

// admit delays a request that exceeds the client's rate limit, and returns errs.Busy if the delay would exceed maxWait. IPv6
// clients are identified by their /64 prefix, because a client controls all addresses within its prefix.
func (l *rateLimiter) admit(ctx context.Context, client netip.Addr) error {
	if l.perSecond == 0 {
		return nil
	}
	limiter := l.clients.Of(transport.ClientKey(client))
	if limiter.Allow() {
		return nil
	}
	reservation := limiter.Reserve()
	if wait := reservation.Delay(); wait <= maxWait && timeutil.Sleep(ctx, wait) {
		return nil
	}
	reservation.Cancel()
	return &errs.Error{
		Kind:       errs.Busy,
		Code:       "rate_limit",
		RetryAfter: time.Second,
		Message:    "Too many requests from this address. Try again later.",
	}
}
