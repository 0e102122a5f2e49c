// Package domains verifies tenants' own domains. A domain belongs to a tenant while each names the other: the domain in a TXT record, and
// the tenant in one of its keys. See framework/services/instances/DESIGN.md.
package domains

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/internal/perclient"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

// RecordPrefix precedes a domain in the name of the domain's TXT record.
const RecordPrefix = "_station."

const (
	claimTime  = time.Second     // how long a tenant's claim is cached
	recordTime = 5 * time.Second // how long the result of a DNS lookup is cached
	lookupTime = 2 * time.Second // the timeout of lookUp
	maxRecords = 8               // TXT records that are considered for one domain
	maxTracked = 10_000          // clients, and unverified names, that are remembered

	// Lookups of unverified names, per second. Bursts can be ten times as large.
	totalRate  = 20
	clientRate = 1
)

var (
	validName = regexp.MustCompile(`^([a-z0-9][a-z0-9-]{0,62}\.)+[a-z][a-z0-9-]{0,62}$`)
	errBusy   = &errs.Error{
		Kind: errs.Busy, Code: "rate_limit", RetryAfter: time.Second, Message: "Too many unknown host names were requested. Try again.",
	}
)

// Sites maps the names in `object.host` to objects, and back. *sites.Hosts implements it.
type Sites interface {
	Site(ctx context.Context, name string) (id.Object, error)
	NamesOf(ctx context.Context, script id.Object) ([]string, error)
}

// Claims reads the domains that tenants have stored. *instances.Manager implements it.
type Claims interface {
	AllowsDomains() bool
	ClaimOf(ctx context.Context, tenant id.Object) (string, error)
}

// Options configures a Verifier.
type Options struct {
	Sites     Sites
	Claims    Claims
	LookupTXT func(ctx context.Context, name string) ([]string, error)
	Domain    string // the station's own host name
	File      string // keeps the verified domains across restarts; may be empty
	Log       *slog.Logger
}

// Verifier finds the tenant of a domain, and the domain of a tenant. It is safe for concurrent use.
type Verifier struct {
	Options
	verified table
	misses   *lru.Cache[string, miss]
	flights  singleflight.Group

	// Each cause of lookups has its own budget, so a tenant can verify its domain during a flood.
	requests, handshakes, tenants *rate.Limiter
	clients                       perclient.Table[any, *rate.Limiter] // by address or tenant
}

// miss is a lookup that found no tenant.
type miss struct {
	at  time.Time
	err error
}

// New returns a Verifier that knows the domains in o.File.
func New(o Options) *Verifier {
	v := &Verifier{Options: o, requests: perSecond(totalRate), handshakes: perSecond(totalRate), tenants: perSecond(totalRate)}
	v.misses, _ = lru.New[string, miss](maxTracked) // fails only if the size is not positive
	v.clients = perclient.New[any](maxTracked, func() *rate.Limiter { return perSecond(clientRate) })
	v.load()
	return v
}

func perSecond(n int) *rate.Limiter { return rate.NewLimiter(rate.Limit(n), 10*n) }

// Resolver returns a resolver that queries the name server at IP:PORT, or the system's if server is empty.
func Resolver(server string) *net.Resolver {
	if server == "" {
		return net.DefaultResolver
	}
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server)
	}}
}

// TenantAt returns the tenant whose own domain is the lowercase host, or "". client is the zero value for a TLS handshake. For a domain
// that is not verified yet, TenantAt waits for DNS, and can return errs.Busy.
func (v *Verifier) TenantAt(ctx context.Context, host string, client netip.Addr) (id.Object, error) {
	if ok, err := v.isAvailable(ctx, host); !ok {
		return "", err
	}
	if !client.IsValid() {
		return v.find(ctx, host, v.handshakes.Allow)
	}
	return v.find(ctx, host, func() bool { return v.allow(transport.ClientKey(client)) && v.requests.Allow() })
}

// isAvailable reports whether a tenant may use host as its own domain.
func (v *Verifier) isAvailable(ctx context.Context, host string) (bool, error) {
	if len(RecordPrefix+host) > 253 || !validName.MatchString(host) || strings.HasSuffix(host, ".localhost") || host == v.Domain {
		return false, nil
	}
	site, err := v.Sites.Site(ctx, host)
	return site == "" && err == nil, err
}

func (v *Verifier) allow(client any) bool { return v.clients.Of(client).Allow() }

// find returns the tenant of an available name. It looks up an unverified name only if allow returns true.
func (v *Verifier) find(ctx context.Context, host string, allow func() bool) (id.Object, error) {
	d, err := v.recheck(ctx, host)
	if err != nil || d.Lost {
		return "", err
	}
	if d.Tenant != "" || !v.Claims.AllowsDomains() {
		return d.Tenant, nil
	}
	if last, _ := v.misses.Peek(host); time.Since(last.at) < recordTime {
		return "", last.err
	}
	found, err, _ := v.flights.Do(host, func() (any, error) {
		if !allow() {
			return id.Object(""), errBusy
		}
		tenant, err := v.lookUp(ctx, host)
		if tenant == "" {
			v.misses.Add(host, miss{time.Now(), err})
		} else {
			v.replace(host, domain{}, domain{Tenant: tenant, queried: time.Now()})
		}
		return tenant, err
	})
	return found.(id.Object), err
}

// lookUp returns the tenant that a domain's record names and that claims the domain, or "". Other requests use its result, so it continues
// if ctx is canceled.
func (v *Verifier) lookUp(ctx context.Context, host string) (id.Object, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookupTime)
	defer cancel()
	records, err := v.LookupTXT(ctx, RecordPrefix+host+".")
	if e, ok := errors.AsType[*net.DNSError](err); err != nil && (!ok || !e.IsNotFound) {
		return "", errs.Wrap(errs.Unavailable, "domains", err, "The DNS lookup of %s%s failed. Try again.", RecordPrefix, host)
	}
	slices.Sort(records) // all stations choose the same tenant
	for _, record := range records[:min(len(records), maxRecords)] {
		tenant, err := v.Sites.Site(ctx, strings.ToLower(strings.Trim(record, ` "`)))
		if err != nil {
			return "", err
		}
		claim, err := v.Claims.ClaimOf(ctx, tenant)
		if err != nil {
			return "", err
		}
		if claim == host {
			return tenant, nil
		}
	}
	return "", nil
}

// Status describes the address of an object's site.
type Status struct {
	URL     string // empty if the object has no site
	Host    string // the object's name from `object.host`, which the TXT record must contain
	Claim   string // the domain that a tenant has stored; may be any string
	Problem string // why Claim does not work; empty if it works, or if there is none
}

// Status returns the address of an object's site. If the object claims a domain that is not verified yet, Status waits for DNS.
func (v *Verifier) Status(ctx context.Context, object id.Object) (s Status, err error) {
	names, err := v.Sites.NamesOf(ctx, object.Script())
	s.Host = instance.SiteHost(object, names)
	if s.Host == "" {
		return s, err
	}
	s.URL = "https://" + s.Host
	s.Claim, err = v.Claims.ClaimOf(ctx, object)
	if s.Claim == "" {
		return s, err
	}
	if ok, err := v.isAvailable(ctx, s.Claim); !ok {
		s.Problem = "The name is not a valid domain, or the station already uses it."
		return s, err
	}
	switch owner, err := v.find(ctx, s.Claim, func() bool { return v.allow(object) && v.tenants.Allow() }); {
	case err != nil: // a customer's broken name server must not make calls fail
		s.Problem = errs.From(err).Text()
	case owner != object:
		s.Problem = "The TXT record is missing, or names another tenant."
	default:
		s.URL = "https://" + s.Claim
	}
	return s, nil
}
