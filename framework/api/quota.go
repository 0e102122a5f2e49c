package api

import (
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

// resource is something that a request can hold for as long as its client is slow.
type resource int

const (
	uploadSlots   resource = iota // request bodies that are being received
	downloadSlots                 // files and large responses that are being sent
	bodyMemory                    // bytes of large request and response bodies in memory
	formMemory                    // bytes of the fields of large multipart forms
	bodyDisk                      // bytes of large request bodies in temporary files
	numResources
)

const (
	maxUploads   = 1024
	maxDownloads = 1024
	maxMemory    = 256 << 20
	maxText      = 32 << 20
	maxDisk      = 1 << 30
)

// resources lists the capacity of each resource in a pool, and its name in error messages.
var resources = [numResources]struct {
	capacity int64
	name     string
}{
	uploadSlots:   {maxUploads, "uploads"},
	downloadSlots: {maxDownloads, "downloads"},
	bodyMemory:    {maxMemory, "large requests"},
	formMemory:    {maxText, "large forms"},
	bodyDisk:      {maxDisk, "large requests"},
}

// usage is an amount of each resource.
type usage [numResources]int64

// pool accounts for the resources of one class of callers. The zero value is an unused pool.
type pool struct {
	mu      sync.Mutex
	used    usage
	clients map[netip.Addr]usage // only clients that hold something
}

// share identifies a client in a pool.
type share struct {
	client netip.Addr
	fair   bool // the client must leave room for others
}

// acquire reserves n units of r, or returns errs.Busy. A positive limit caps what the client holds of r.
//
// A fair client is also refused while it holds more than is free. It can therefore take about half of
// what the other clients leave, and a few addresses together cannot drain the pool.
func (p *pool) acquire(s share, r resource, n, limit int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.clients[s.client]
	free := resources[r].capacity - p.used[r]
	switch {
	case s.fair && (held[r] > free || limit > 0 && held[r]+n > limit):
		return busy("Too many " + resources[r].name + " from this address are in progress; try again later.")
	case n > free:
		return busy("Too many " + resources[r].name + " are in progress; try again later.")
	}
	if p.clients == nil {
		p.clients = map[netip.Addr]usage{}
	}
	held[r] += n
	p.used[r] += n
	p.clients[s.client] = held
	return nil
}

// release returns resources that the client has acquired.
func (p *pool) release(s share, u usage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.clients[s.client]
	for r, n := range u {
		held[r] -= n
		p.used[r] -= n
	}
	if held == (usage{}) {
		delete(p.clients, s.client)
	} else {
		p.clients[s.client] = held
	}
}

func busy(message string) error {
	return &errs.Error{Kind: errs.Busy, Message: message, RetryAfter: time.Second}
}

// account returns the pool that the request draws on, and its client there.
func (x *exchange) account() (*pool, share) {
	if x.simulated || x.Caller.Has(id.RoleOperator) {
		return &x.operators, share{}
	}
	return &x.visitors, share{client: transport.ClientKey(x.Client), fair: true}
}

// acquire reserves n units of r until release is called or the request ends. It returns errs.Busy if it cannot.
func (x *exchange) acquire(r resource, n int64) error {
	var limit int
	switch r {
	case uploadSlots:
		limit = x.UploadsPerClient
	case downloadSlots:
		limit = x.DownloadsPerClient
	}
	p, s := x.account()
	if err := p.acquire(s, r, n, int64(limit)); err != nil {
		return err
	}
	x.held[r] += n
	return nil
}

// release returns everything that the request holds.
func (x *exchange) release() {
	if x.held == (usage{}) {
		return
	}
	p, s := x.account()
	p.release(s, x.held)
	x.held = usage{}
}

// releaseOnly returns what the request holds of r.
func (x *exchange) releaseOnly(r resource) {
	var u usage
	u[r], x.held[r] = x.held[r], 0
	p, s := x.account()
	p.release(s, u)
}

// reserveResponse takes a download slot if body is large enough to wait for a slow client.
func (x *exchange) reserveResponse(body []byte) error {
	if len(body) <= smallBody || x.r.Method == http.MethodHead {
		return nil
	}
	return x.acquire(downloadSlots, 1)
}
