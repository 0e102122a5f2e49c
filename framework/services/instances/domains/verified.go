package domains

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/sdk/id"
)

// table holds the domains that have worked on this station, at most one per tenant. Only the end of its claim removes a domain.
type table struct {
	saving sync.Mutex // taken before mu
	mu     sync.Mutex
	all    map[string]domain
}

type domain struct {
	Tenant id.Object `json:"tenant"`
	Lost   bool      `json:"lost,omitzero"` // the record has disappeared

	claimed, queried time.Time // when the claim and the record were last checked
}

func (t *table) snapshot() map[string]domain {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.all)
}

// recheck returns a verified domain if its tenant still claims it, and otherwise the zero value. It checks the record in the background.
func (v *Verifier) recheck(ctx context.Context, host string) (domain, error) {
	t, now := &v.verified, time.Now()
	t.mu.Lock()
	d, known := t.all[host]
	t.mu.Unlock()
	if !known || now.Sub(d.claimed) < claimTime {
		return d, nil
	}
	claim, err := v.Claims.ClaimOf(ctx, d.Tenant)
	if err != nil {
		return domain{}, err
	}
	if claim != host {
		v.replace(host, d, domain{})
		return domain{}, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all[host] == d { // no concurrent request was faster
		d.claimed = now
		if now.Sub(d.queried) >= recordTime {
			d.queried = now
			go v.refresh(ctx, host, d)
		}
		t.all[host] = d
	}
	return d, nil
}

// refresh checks the record of a verified domain.
func (v *Verifier) refresh(ctx context.Context, host string, d domain) {
	switch tenant, err := v.lookUp(ctx, host); {
	case err != nil:
		v.Log.Debug("cannot check a tenant's domain; keeping the last result", "host", host, "error", err)
	case tenant == "" && !d.Lost:
		v.replace(host, d, domain{Tenant: d.Tenant, Lost: true, queried: d.queried})
	case tenant != "" && (d.Lost || tenant != d.Tenant):
		v.replace(host, d, domain{Tenant: tenant, queried: d.queried})
	}
}

// replace changes a domain and saves the table, unless the domain no longer has the tenant of old. The zero value stands for no entry.
func (v *Verifier) replace(host string, old, d domain) {
	t := &v.verified
	t.mu.Lock()
	if t.all[host].Tenant != old.Tenant {
		t.mu.Unlock()
		return
	}
	maps.DeleteFunc(t.all, func(name string, other domain) bool { return name == host || other.Tenant == d.Tenant })
	if d.Tenant != "" {
		t.all[host] = d
	}
	t.mu.Unlock()
	if err := v.save(); err != nil {
		v.Log.Warn("cannot save the list of verified domains; they will be looked up again after a restart", "error", err)
	}
}

// save does not sync the file, because it is only a cache.
func (v *Verifier) save() error {
	if v.File == "" {
		return nil
	}
	v.verified.saving.Lock()
	defer v.verified.saving.Unlock()
	text, _ := json.Marshal(v.verified.snapshot()) // encoding strings cannot fail
	if err := os.WriteFile(v.File+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(v.File+".new", v.File)
}

func (v *Verifier) load() {
	text, err := os.ReadFile(v.File)
	if err == nil {
		err = json.Unmarshal(text, &v.verified.all)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		v.Log.Warn("cannot read the list of verified domains; they will be looked up again", "file", v.File, "error", err)
	}
	if err != nil || v.verified.all == nil {
		v.verified.all = map[string]domain{}
	}
}

// Run checks all verified domains about once a minute until ctx ends, so that changes to idle ones are noticed too. It also verifies
// the names that fromPeers returns, so that a flood cannot delay a domain's first request to this station.
func (v *Verifier) Run(ctx context.Context, fromPeers func(context.Context) []string) {
	rounds, checks := rate.NewLimiter(rate.Every(time.Minute), 1), rate.NewLimiter(totalRate, 1)
	rounds.Allow() // a cluster member may not have its scripts yet
	for rounds.Wait(ctx) == nil {
		hosts := append(v.Hosts(), fromPeers(ctx)...)
		slices.Sort(hosts)
		for _, host := range slices.Compact(hosts) {
			if checks.Wait(ctx) != nil {
				return
			}
			if _, err := v.find(ctx, host, func() bool { return true }); err != nil { // the next round tries again
				v.Log.Debug("cannot read a tenant's domain", "host", host, "error", err)
			}
		}
	}
}

// Hosts returns the domains that have been verified on this station.
func (v *Verifier) Hosts() []string { return slices.Collect(maps.Keys(v.verified.snapshot())) }

// Lost returns the domains that used to work and whose record has disappeared, with the tenants that claimed them at the last check.
func (v *Verifier) Lost() map[string]id.Object {
	lost := map[string]id.Object{}
	for host, d := range v.verified.snapshot() {
		if d.Lost {
			lost[host] = d.Tenant
		}
	}
	return lost
}
