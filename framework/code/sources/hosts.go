package sources

import (
	"context"
	"errors"
	"slices"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// claimHosts is the part of the guard that checks host names. If a step has any, it blocks other scripts with host names until release is
// called. It returns errs.Unavailable if scripts are still loading.
func (o *Manager) claimHosts(ctx context.Context, steps []*Step) (release func(), err error) {
	hasHosts := func(s *Step) bool { return len(s.hosts) > 0 }
	if !slices.ContainsFunc(steps, hasHosts) || o.fresh && o.started.IsZero() { // among the first scripts, the oldest object gets the name
		return func() {}, nil
	}
	o.claiming.Lock()
	if o.started.IsZero() {
		o.Sites.ResolvePending(ctx)
	} else {
		err = o.Sites.AwaitResolved(ctx)
	}
	for _, step := range steps {
		if err == nil && hasHosts(step) && !step.noHosts {
			step.noHosts, err = o.inheritsNoHosts(ctx, step.Object, step.Hash)
		}
	}
	if err != nil {
		o.claiming.Unlock()
		return nil, err
	}
	o.checkHosts(steps)
	return o.claiming.Unlock, nil
}

// inheritsNoHosts reports whether a new version with the given hash takes over Version.NoHosts from the newest version.
func (o *Manager) inheritsNoHosts(ctx context.Context, object id.Object, hash string) (bool, error) {
	newest, err := headOf(ctx, o.Store, object)
	return newest.NoHosts && newest.Hash == hash, err
}

// checkDomain returns an error if a script declares the station's own host name.
func (o *Manager) checkDomain(p *Script, names []string) error {
	if !slices.Contains(names, o.Domain) {
		return nil
	}
	return p.program.HostError("`object.host` lists %s, which is the station's own host name; use another name for the site", o.Domain)
}

// ErrHostTaken is wrapped by the error for a script that declares another object's host name.
var ErrHostTaken = errors.New("the host name is taken")

func (s *Script) nameTaken(name string, other id.Object) error {
	e := *errs.From(s.program.HostError(
		"`object.host` lists %s, which already belongs to the object %s; remove the name from one of the scripts", name, other))
	e.Err = ErrHostTaken
	return &e
}

// checkHosts sets an error on each step whose script declares a host name that would belong to another object after the plan.
func (o *Manager) checkHosts(steps []*Step) {
	changing := map[id.Object]bool{}
	for _, step := range steps {
		changing[step.Object] = step.Action != Keep && (step.Err == nil || !step.outside)
	}
	owners := map[string]id.Object{}
	for _, step := range steps {
		if step.Action == Keep || step.Err != nil || step.noHosts {
			continue
		}
		step.Err = o.checkDomain(step.program, step.hosts)
		for _, name := range step.hosts {
			owner := owners[name]
			if present := o.Sites.Owner(name); owner == "" && !changing[present] {
				owner = present
			}
			if owner != "" && owner != step.Object {
				step.Err = step.program.nameTaken(name, owner)
			}
			owners[name] = step.Object
		}
	}
	// A script in the set whose host names were withheld gets a version that serves them, provided that they are all unclaimed.
	claimed := func(name string) bool {
		present := o.Sites.Owner(name)
		return owners[name] != "" || present != "" && !changing[present]
	}
	for _, step := range steps {
		if !step.noHosts || !step.listed || slices.ContainsFunc(step.hosts, claimed) {
			continue
		}
		step.noHosts = false
		if step.Action == Keep {
			step.Action, step.Version = Update, step.Before+1
		}
		for _, name := range step.hosts {
			owners[name] = step.Object
		}
	}
}
