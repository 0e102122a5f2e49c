package instances

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/id"
)

// AllowsDomains reports whether any script sets `object.instances.domain`.
func (m *Manager) AllowsDomains() bool {
	return slices.ContainsFunc(m.candidates(), func(script id.Object) bool {
		p, _ := m.Policy(script) // a script that does not load has no tenants
		return p != nil && p.Domain != ""
	})
}

// ClaimOf returns the domain that a tenant has stored, in lowercase, or "". It does not load the tenant.
func (m *Manager) ClaimOf(ctx context.Context, tenant id.Object) (claim string, err error) {
	p, err := m.Policy(tenant.Script())
	if p == nil || p.Domain == "" || !tenant.IsInstance() {
		return "", err
	}
	value, err := m.storedKey(ctx, tenant, p.Domain)
	if json.Unmarshal(value, &claim) != nil { // only a string is a claim
		return "", err
	}
	expiry, err := m.storedKey(ctx, tenant, keyspace.Expiry+p.Domain)
	if err != nil || memtable.HasExpired(expiry, m.Kernel.Now()) {
		return "", err
	}
	return strings.ToLower(claim), nil
}
