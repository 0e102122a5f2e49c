package api

import (
	"net/http"
	"net/netip"
	"strings"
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
	bodyMemory                    // bytes of large requests and responses in memory
	bodyDisk                      // bytes of large request and response bodies that may be in temporary files
	stagedBytes                   // bytes of uploaded files whose call has not ended
	exportSlots                   // exports that are being sent
	streamSlots                   // open change streams
	numResources
)

const (
	maxUploads   = 1024
	maxDownloads = 1024
	maxMemory    = 256 << 20
	maxDisk      = 1 << 30
	maxStaged    = 4 << 30 // or stagedForms of the largest forms, if that is more
	stagedForms  = 4
	maxExports   = 4 // each holds a snapshot of an object until its download ends
	maxStreams   = 256

	// A client can always hold a request of the largest size, or one response of any size.
	memoryPerClient = 16 << 20
	diskPerClient   = 64 << 20

	exportsPerToken = 2
	streamsPerToken = 64
)

// resources lists each resource's capacity per pool and the name that error messages use for the resource.
var resources = [numResources]struct {
	capacity int64
	name     string
}{
	uploadSlots:   {maxUploads, "uploads"},
	downloadSlots: {maxDownloads, "downloads"},
	bodyMemory:    {maxMemory, "large requests"},
	bodyDisk:      {maxDisk, "large requests"},
	stagedBytes:   {maxStaged, "uploads"},
	exportSlots:   {maxExports, "exports"},
	streamSlots:   {maxStreams, "change streams"},
}

// usage is an amount of each resource.
type usage [numResources]int64

// pool tracks the resources used by one class of callers. The zero value is an empty pool.
type pool struct {
	mu      sync.Mutex
	used    usage
	clients map[share]usage // only clients that currently hold resources
}

// share identifies a client in a pool.
type share struct {
	client netip.Addr
	token  string // a token's name, which is set instead of client
	fair   bool   // the client must leave capacity for other clients
}

// String returns a description of the client for use in an error message.
func (s share) String() string {
	if s.token != "" {
		return "with this token"
	}
	return "from this address"
}

// acquire reserves n units of r, or returns errs.Busy. A positive limit caps how much of r the client can hold.
//
// If s.fair is set, a client is also refused if it already holds more than the pool has left. One client can therefore use only
// about half of the capacity that other clients are not using, and a few addresses together cannot exhaust the pool.
func (p *pool) acquire(s share, r resource, n, limit int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.clients[s]
	capacity := resources[r].capacity
	if r == stagedBytes {
		capacity = max(capacity, stagedForms*limit)
	}
	free := capacity - p.used[r]
	switch {
	case s.fair && (held[r] > free || limit > 0 && held[r]+n > limit):
		return busy("Too many " + resources[r].name + " " + s.String() + " are in progress. Try again later.")
	case n > free:
		return busy("Too many " + resources[r].name + " are in progress. Try again later.")
	}
	if p.clients == nil {
		p.clients = map[share]usage{}
	}
	held[r] += n
	p.used[r] += n
	p.clients[s] = held
	return nil
}

// release frees resources that the client has acquired.
func (p *pool) release(s share, u usage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.clients[s]
	for r, n := range u {
		held[r] -= n
		p.used[r] -= n
	}
	if held == (usage{}) {
		delete(p.clients, s)
	} else {
		p.clients[s] = held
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
	var limit int64
	switch r {
	case uploadSlots:
		limit = int64(x.UploadsPerClient)
	case downloadSlots:
		limit = int64(x.DownloadsPerClient)
	case bodyMemory:
		limit = max(memoryPerClient, 4*x.maxBody(), n)
	case bodyDisk:
		limit = max(diskPerClient, 2*x.maxBody(), n)
	case stagedBytes:
		limit = x.limits.Files
	}
	p, s := x.account()
	if err := p.acquire(s, r, n, limit); err != nil {
		return err
	}
	x.held[r] += n
	return nil
}

// acquireSlot reserves one unit of r for an API operation until release is called. A token without the deploy right can hold at most
// perToken units in total, across all client addresses. acquireSlot returns errs.Busy if no unit is available.
func (x *exchange) acquireSlot(r resource, perToken int64) (release func(), err error) {
	p, s := x.account()
	if s.fair {
		name, _ := x.actor()
		s = share{token: name, fair: true}
	}
	if err := p.acquire(s, r, 1, perToken); err != nil {
		return nil, err
	}
	var held usage
	held[r] = 1
	return func() { p.release(s, held) }, nil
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

// reserveResponse reserves a download slot and room for sendLarge if body is large enough that a slow client could stall the write.
func (x *exchange) reserveResponse(body []byte) error {
	if len(body) <= smallBody || x.r.Method == http.MethodHead {
		return nil
	}
	if err := x.acquire(downloadSlots, 1); err != nil {
		return err
	}
	return x.acquire(bodyDisk, int64(len(body)))
}

const (
	fieldOverhead = 128     // bytes of memory per header, query or form field, in addition to its text
	smallPart     = 8 << 10 // bytes
)

// reserveMemory reserves n bytes for a part of the request, unless the part is small. The transport's own limits are not enough, because
// a call continues after its client has disconnected.
func (x *exchange) reserveMemory(n int) error {
	if n <= smallPart {
		return nil
	}
	return x.acquire(bodyMemory, int64(n))
}

// headSize estimates the memory of a request's target and headers once they are parsed.
func headSize(r *http.Request) int {
	size := len(r.Method) + len(r.Host) + 2*len(r.RequestURI) + fieldOverhead*strings.Count(r.URL.RawQuery, "&")
	for name, values := range r.Header {
		for _, value := range values {
			size += fieldOverhead + len(name) + 2*len(value) // utf8Text may copy the value
		}
	}
	return size
}
