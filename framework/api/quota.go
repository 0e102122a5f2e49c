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

// resource is a kind of limited capacity that a request from a slow client can tie up.
type resource int

const (
	uploadSlots   resource = iota // request bodies that are being received
	downloadSlots                 // files and large responses that are being sent
	bodyMemory                    // bytes of large request and response bodies in memory
	formMemory                    // bytes of field data in large multipart forms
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

// resources lists each resource's capacity per pool and the name that error messages use for the resource.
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

// pool tracks the resources used by one class of callers. The zero value is an empty pool.
type pool struct {
	mu      sync.Mutex
	used    usage
	clients map[netip.Addr]usage // only clients that currently hold resources
}

// share identifies a client in a pool.
type share struct {
	client netip.Addr
	fair   bool // the client must leave capacity for other clients
}

// acquire reserves n units of r, or returns errs.Busy. A positive limit caps how much of r the client can hold.
//
// If s.fair is set, a client is also refused if it already holds more than the pool has left. One client can therefore use only
// about half of the capacity that other clients are not using, and a few addresses together cannot exhaust the pool.
func (p *pool) acquire(s share, r resource, n, limit int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.clients[s.client]
	free := resources[r].capacity - p.used[r]
	switch {
	case s.fair && (held[r] > free || limit > 0 && held[r]+n > limit):
		return busy("Too many " + resources[r].name + " from this address are in progress. Try again later.")
	case n > free:
		return busy("Too many " + resources[r].name + " are in progress. Try again later.")
	}
	if p.clients == nil {
		p.clients = map[netip.Addr]usage{}
	}
	held[r] += n
	p.used[r] += n
	p.clients[s.client] = held
	return nil
}

// release frees resources that the client has acquired.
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

// account returns the pool that the request draws from, and the client's share of that pool.
func (x *exchange) account() (*pool, share) {
	if x.simulated || x.Caller.Has(id.RoleOperator) {
		return &x.operators, share{}
	}
	return &x.visitors, share{client: transport.ClientKey(x.Client), fair: true}
}

// acquire reserves n units of r until release is called or the request ends. It returns errs.Busy if the units are not available.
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

// release frees everything that the request holds.
func (x *exchange) release() {
	if x.held == (usage{}) {
		return
	}
	p, s := x.account()
	p.release(s, x.held)
	x.held = usage{}
}

// releaseOnly frees all of resource r that the request holds.
func (x *exchange) releaseOnly(r resource) {
	var u usage
	u[r], x.held[r] = x.held[r], 0
	p, s := x.account()
	p.release(s, u)
}

// reserveResponse reserves a download slot if body is large enough that a slow client could stall the write.
func (x *exchange) reserveResponse(body []byte) error {
	if len(body) <= smallBody || x.r.Method == http.MethodHead {
		return nil
	}
	return x.acquire(downloadSlots, 1)
}
