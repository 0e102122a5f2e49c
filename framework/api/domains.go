package api

import (
	"context"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/services/instances/domains"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// confirmHost serves GET /api/host.
func (x objectHandler) confirmHost(ctx context.Context, _ id.Object, p args) (*apitypes.Confirmation, error) {
	served, err := x.servesHost(ctx, strings.ToLower(p["domain"]))
	if err == nil && !served {
		err = errs.New(errs.NotFound, "", "This station does not serve the host name %q.", clip(p["domain"]))
	}
	return &apitypes.Confirmation{Message: "This station serves the host name."}, err
}

// tenantStatus returns nil unless the object is a tenant. Like the rest of an object's status, it works while storage is down.
func (x objectHandler) tenantStatus(ctx context.Context, object id.Object) *apitypes.TenantStatus {
	p, _ := x.Instances.Policy(object.Script()) // a script that does not load has no tenants
	if p == nil || !p.Tenants || !object.IsInstance() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s, err := x.Domains.Status(ctx, object)
	if err != nil {
		s.Problem = errs.From(err).Text()
	}
	t := &apitypes.TenantStatus{URL: s.URL, Domain: textutil.Clip(s.Claim, 253), DomainProblem: s.Problem, Mounted: []string{}}
	if t.Domain != "" {
		t.RecordName, t.RecordValue = domains.RecordPrefix+t.Domain, s.Host
	}
	for _, script := range p.Mounts {
		t.Mounted = append(t.Mounted, instance.MountedPrefix(script, object))
	}
	return t
}
