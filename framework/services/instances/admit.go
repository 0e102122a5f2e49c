package instances

import (
	"context"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

const (
	// DefaultRate is the default value of Options.Rate.
	DefaultRate = 600

	maxVisitors  = 10_000  // addresses whose creations or emails are tracked at once; the least recently seen is forgotten
	maxCreations = 1 << 30 // the weight of quota.creations
	maxLabel     = 63      // bytes in a label of a host name
	maxBounds    = 10_000  // entries in quota.atMost
)

// quota holds the limits that a script's instances share.
type quota struct {
	creations *semaphore.Weighted // each creation holds one unit until storage has processed its commit
	// atMost holds upper bounds on the number of instances, including those being created, by tenant. The key "" is for those without one.
	atMost   *lru.Cache[id.Object, *atomic.Int64]
	emails   emailBudget
	deleting sync.Map // for the instance.Selector of each running DeleteAll, the time.Time at which it counts as interrupted

	forgotten atomic.Uint64 // the number of calls to forget
	searched  atomic.Uint64 // one more than forgotten if OldIDs has found nothing since
}

// forget discards what q knows about the stored instances.
func (q *quota) forget() {
	q.atMost.Purge()
	q.forgotten.Add(1)
}

func (m *Manager) quotaOf(script id.Object) *quota {
	m.mu.Lock()
	defer m.mu.Unlock()
	q := m.quotas[script]
	if q == nil {
		q = &quota{creations: semaphore.NewWeighted(maxCreations)}
		q.atMost, _ = lru.New[id.Object, *atomic.Int64](maxBounds) // fails only if the size is not positive
		q.emails.fullAt, _ = lru.New[emailBucket, time.Time](maxVisitors)
		m.quotas[script] = q
	}
	return q
}

// Admit implements kernel.Instances.
func (m *Manager) Admit(
	ctx context.Context, name id.Object, r *instance.Record, p *instance.Policy, by *model.Call,
) (done func(), err error) {
	if err := m.CheckName(ctx, name, p); err != nil {
		return nil, err
	}
	if err := m.checkRate(by.Origin); err != nil {
		return nil, err
	}
	if err := m.checkNoMounted(ctx, name, r.Life, p); err != nil {
		return nil, err
	}
	if err := m.CheckNoOutbox(ctx, name, p.Settings); err != nil {
		return nil, err
	}
	wanted := reservation{Name: name, Max: p.Max, Target: targetOf(p)}
	if by.Message != nil && by.Message.Sender.Script() == name.Script() {
		wanted.Sender, wanted.Message = by.Message.Sender, by.Message.Key
	}
	done, err = m.reserveAtHome(ctx, wanted)
	if err != nil {
		return nil, err
	}
	// The reservation comes first. The tenant's deletion then either is visible here, or waits for this creation and deletes it too.
	if err := m.checkTenant(ctx, name, r); err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// CheckName returns an error if no instance of a script with the given policy can have an ID.
func (m *Manager) CheckName(ctx context.Context, name id.Object, p *instance.Policy) error {
	dotted := strings.Contains(name.Name(), instance.Separator)
	if p.Tenants && (dotted || len(name.Name()) > maxLabel) {
		return errs.New(errs.Invalid, "bad_object_id",
			"%q cannot be created, because its name is part of a host name. Use up to %d characters, without dots.", name, maxLabel)
	}
	if !dotted {
		return m.CheckHosts(ctx, name, p.Hosts)
	}
	return m.Kernel.CheckMounted(name)
}

// checkRate counts a creation toward the limit of a visitor's address, unless the address is the zero value.
func (m *Manager) checkRate(visitor netip.Addr) error {
	if !visitor.IsValid() {
		return nil
	}
	if m.visitors.Of(transport.ClientKey(visitor)).AllowN(m.Kernel.Now(), 1) {
		return nil
	}
	return &errs.Error{
		Kind: errs.Busy, Code: "instance_rate", RetryAfter: max(time.Second, time.Hour/time.Duration(m.Rate)),
		Message: "Too many new objects were created from this address. Try again later.",
	}
}

// perHour returns a token bucket that holds an hour's worth of tokens.
func perHour(n int) *rate.Limiter {
	return rate.NewLimiter(rate.Limit(float64(n)/time.Hour.Seconds()), n)
}

// reserve admits an instance at its script's home. If it succeeds, the caller must release a unit of q.creations.
func (m *Manager) reserve(ctx context.Context, q *quota, r reservation) error {
	if err := m.takeUnit(ctx, q, r); err != nil {
		return err
	}
	err := m.checkSender(ctx, q, r)
	if err != nil {
		q.creations.Release(1)
	}
	return err
}

// takeUnit takes a unit of q.creations if there is room for the instance. It asks storage only when the bound reaches the limit, so
// deletions and failed commits need not be tracked.
func (m *Manager) takeUnit(ctx context.Context, q *quota, r reservation) error {
	if err := q.creations.Acquire(ctx, 1); err != nil {
		return slowStorage(err)
	}
	tenant, _ := r.Name.Tenant()
	if bound, known := q.atMost.Get(tenant); known && bound.Add(1) <= r.Max {
		return nil
	}
	q.creations.Release(1)
	if err := q.creations.Acquire(ctx, maxCreations); err != nil {
		return slowStorage(err)
	}
	script := r.Name.Script()
	n, err := m.Store.Instances(ctx, script)
	if err == nil && n >= r.Max && len(m.tenantScripts(script)) > 0 {
		var own []id.Object
		own, err = m.Mounted(ctx, tenant, script)
		n = int64(len(own))
	}
	if err == nil && n >= r.Max {
		limit := textutil.Count(r.Max, "instance")
		if tenant != "" {
			limit += " for " + string(tenant)
		}
		err = errs.New(errs.Conflict, "instance_limit",
			"The script %q has reached its limit of %s. Delete some, or raise `object.instances.max`.", script, limit)
	}
	if err != nil {
		q.creations.Release(maxCreations)
		return err
	}
	bound := new(atomic.Int64)
	bound.Store(n + 1)
	q.atMost.Add(tenant, bound)
	q.creations.Release(maxCreations - 1)
	return nil
}

// recount makes the next creation ask storage for the number of instances.
func (m *Manager) recount(_ context.Context, script id.Object, _ none) error {
	m.quotaOf(script).forget()
	return nil
}

func slowStorage(err error) error {
	return errs.Wrap(errs.Unavailable, "instances", err, "Storage took too long to save other new instances. Nothing was changed.")
}

// awaitCreations waits until storage has processed the commits of the instances that have been admitted so far.
func (m *Manager) awaitCreations(ctx context.Context, script id.Object, _ none) error {
	q := m.quotaOf(script)
	if err := q.creations.Acquire(ctx, maxCreations); err != nil {
		return slowStorage(err)
	}
	q.creations.Release(maxCreations)
	return nil
}

// checkTenant returns an error if the name is that of a mounted instance, and its tenant does not exist. It sets r.Tenant, which must
// match if it is set already.
func (m *Manager) checkTenant(ctx context.Context, name id.Object, r *instance.Record) error {
	tenant, mounted := name.Tenant()
	if !mounted {
		return nil
	}
	if err := m.Kernel.CheckNotFrozen(tenant); err != nil { // the restore would miss the instance
		return err
	}
	owner, err := m.RecordOf(ctx, tenant)
	switch {
	case err != nil:
	case owner.Life == "":
		err = errs.New(errs.NotFound, "", "%q cannot be created, because its tenant %q does not exist.", name, tenant)
	case r.Tenant != "" && r.Tenant != owner.Life:
		err = errs.New(errs.Conflict, "other_instance",
			"%q belonged to another tenant that was named %q. Discard the conflict.", name, tenant)
	}
	r.Tenant = owner.Life
	return err
}

// checkNoMounted returns an error if a new tenant would inherit mounted instances, such as those of one that a failover has lost.
// life is empty unless the tenant comes from a conflict, in which case it may have mounted instances of its own.
func (m *Manager) checkNoMounted(ctx context.Context, tenant id.Object, life string, p *instance.Policy) error {
	names, err := m.Mounted(ctx, tenant, p.Mounts...)
	for _, name := range names {
		r, err := m.RecordOf(ctx, name)
		if err != nil {
			return err
		}
		if life == "" || r.Tenant != life {
			return errs.New(errs.Conflict, "object_exists", "%q cannot be created while instances of %s that belonged to an "+
				"earlier tenant with that name exist. An operator must restore that tenant or delete them.", tenant, name.Script())
		}
	}
	return err
}
