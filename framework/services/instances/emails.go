package instances

import (
	"fmt"
	"net/netip"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/id"
)

// emailBudget holds the token buckets for the emails of a script's instances. As in the generic cell rate algorithm (ITU-T I.371), a bucket
// is stored as the time at which it is full again. Unlike a rate.Limiter, that lets tokens be returned.
type emailBudget struct {
	mu     sync.Mutex
	fullAt *lru.Cache[emailBucket, time.Time]
}

// emailBucket identifies the bucket of a tenant or a visitor. If neither is set, it is the bucket of all instances.
type emailBucket struct {
	tenant  id.Object
	visitor netip.Addr
	perHour int // recipients
}

// cost returns the time that the bucket needs to regain n recipients.
func (b emailBucket) cost(n int) time.Duration {
	return time.Duration(n) * (time.Hour / time.Duration(b.perHour))
}

// refusal returns the error for an email that does not fit in the bucket.
func (b emailBucket) refusal() error {
	const limit = "%d email recipients per hour: send it later, or raise emails_per_hour in station.hcl"
	switch {
	case b.visitor.IsValid():
		return fmt.Errorf("the client's address %w of "+limit, model.ErrEmailShare, b.perHour)
	case b.tenant != "":
		return fmt.Errorf("the tenant %s %w of "+limit, b.tenant, model.ErrEmailShare, b.perHour)
	}
	return fmt.Errorf("the instances of a script are limited to a total of "+limit, b.perHour)
}

// ReserveEmails implements kernel.Instances.
func (m *Manager) ReserveEmails(sender id.Object, visitor netip.Addr, n, limit int) (cancel func(), err error) {
	var buckets []emailBucket
	if visitor.IsValid() {
		buckets = append(buckets, emailBucket{visitor: visitor, perHour: limit / 2})
	}
	tenant := instance.TenantOrSelf(sender)
	buckets = append(buckets, emailBucket{tenant: tenant, perHour: limit / 2}, emailBucket{perHour: limit})
	return m.quotaOf(sender.Script()).emails.reserve(buckets, n, m.Kernel.Now())
}

// reserve takes n recipients from all of the buckets, or from none.
func (e *emailBudget) reserve(buckets []emailBucket, n int, now time.Time) (cancel func(), err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, b := range buckets {
		if e.used(b, now)+b.cost(n) > time.Hour {
			return nil, b.refusal()
		}
	}
	take := func(n int) {
		for _, b := range buckets {
			e.fullAt.Add(b, now.Add(e.used(b, now)+b.cost(n)))
		}
	}
	take(n)
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		take(-n)
	}, nil
}

// used returns the time until a bucket is full.
func (e *emailBudget) used(b emailBucket, now time.Time) time.Duration {
	fullAt, _ := e.fullAt.Get(b)
	return max(0, fullAt.Sub(now))
}
