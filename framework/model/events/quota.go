package events

import (
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/dbbasic/station/sdk/errs"
)

// Limits bounds the number of open listeners on a station.
type Limits struct {
	Total     int
	PerClient int // listeners of one visitor address
}

// DefaultLimits returns the limits that apply unless the station is configured otherwise.
func DefaultLimits() Limits { return Limits{Total: 10_000, PerClient: 256} }

// filesPerListener is the number of file descriptors to budget for each listener under the process's open file limit. A listener uses up to
// two descriptors in a process. That number is doubled so that half of all descriptors remain available for other uses.
const filesPerListener = 4

// Quota counts a station's open listeners and enforces the Limits. It is safe for concurrent use.
type Quota struct {
	limits Limits
	cause  string // the name of the limit that determines limits.Total

	mu      sync.Mutex
	open    int
	clients map[netip.Addr]int // only visitors that have listeners
}

// NewQuota returns a Quota. It lowers the total limit if the listeners could otherwise use up the process's file descriptors.
func NewQuota(l Limits) *Quota {
	q := &Quota{limits: l, cause: "limits.listeners", clients: map[netip.Addr]int{}}
	var files syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files)
	if err == nil && files.Cur/filesPerListener < uint64(l.Total) {
		q.limits.Total, q.cause = int(files.Cur/filesPerListener), "the open file limit"
	}
	return q
}

// Acquire counts a listener toward the limits until release is called. It returns errs.Busy if a limit has been reached. The per-client
// limit applies only to visitors.
func (q *Quota) Acquire(client netip.Addr, visitor bool) (release func(), err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case visitor && q.clients[client] >= q.limits.PerClient:
		return nil, tooMany("from this address ", "limits.listeners_per_client", q.limits.PerClient)
	case q.open >= q.limits.Total:
		return nil, tooMany("", q.cause, q.limits.Total)
	}
	q.add(client, visitor, 1)
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.add(client, visitor, -1)
	}, nil
}

// add changes the counts by n. The caller holds q.mu.
func (q *Quota) add(client netip.Addr, visitor bool, n int) {
	q.open += n
	if !visitor {
		return
	}
	q.clients[client] += n
	if q.clients[client] == 0 {
		delete(q.clients, client)
	}
}

func tooMany(whose, cause string, limit int) error {
	return errs.New(errs.Busy, "listener_limit",
		"Too many pages %sare receiving live updates (%s allows %d). Try again later.", whose, cause, limit).WithRetryAfter(5 * time.Second)
}

// Open returns the number of open listeners.
func (q *Quota) Open() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.open
}

// Limit returns the effective limit on the total number of listeners.
func (q *Quota) Limit() int { return q.limits.Total }
