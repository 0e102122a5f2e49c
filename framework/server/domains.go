package server

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/services/instances/domains"
	"github.com/dbbasic/station/sdk/id"
)

const domainsFile = "domains.json"

func (s *Server) createDomains() part {
	o := domains.Options{
		Sites: s.Sources.Sites, Claims: s.Instances, LookupTXT: domains.Resolver(s.config.DNS).LookupTXT, Domain: s.Domain, Log: s.log,
	}
	if s.config.Data != "" {
		o.File = filepath.Join(s.config.Data, domainsFile)
	}
	s.Domains = domains.New(o)
	hostsAt := rpc.Register(s.peers, "/domains", func(context.Context, id.Station, struct{}) ([]string, error) {
		return s.Domains.Hosts(), nil
	})
	fromPeers := func(ctx context.Context) []string {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		lists := rpc.Gather(s.Cluster.ActivePeers(), func(peer id.Station) ([]string, bool) {
			hosts, err := hostsAt(ctx, peer, struct{}{})
			return hosts, err == nil // health reports a station that does not respond
		})
		return slices.Concat(slices.Collect(maps.Values(lists))...)
	}
	run := func(ctx context.Context) { s.Domains.Run(ctx, fromPeers) }
	return part{start: func(ctx context.Context) func() { return timeutil.Background(ctx, run) }, health: s.checkDomains}
}

// siteURL implements kernel.Options.SiteURL.
func (s *Server) siteURL(ctx context.Context, object id.Object) (string, error) {
	status, err := s.Domains.Status(ctx, object)
	return status.URL, err
}

// checkDomains reports the domains that have lost their record. That is only a warning, because any customer can cause it.
func (s *Server) checkDomains(context.Context) (all []health.Reason) {
	for host, tenant := range s.Domains.Lost() {
		all = append(all, health.Reason{
			Kind: health.ReasonDomain, Grade: health.Warning, Object: tenant, Host: host,
			Problem: fmt.Sprintf("%s is no longer served, because its TXT record has stopped naming %s.", host, tenant),
			Advice:  fmt.Sprintf("Restore the record that \"station status %s\" shows, or remove the domain.", tenant),
		})
	}
	return health.GroupInstances(all)
}
