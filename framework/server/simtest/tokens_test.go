package simtest_test

import (
	"context"
	"fmt"
	"slices"

	"github.com/dbbasic/station/framework/access/token"
)

// issued is a token that a station has created. checker.mu guards its fields.
type issued struct {
	name     string
	secret   string
	sessions []string
	doomed   bool // a revocation has begun, and may have taken effect
	revoked  bool // a revocation has succeeded

	revokedOn *station // nil again once that station has lost data
}

// useTokens performs an operation on one of the two newest tokens, so that concurrent operations often contend for the same token.
func (s *station) useTokens(op step, number int) error {
	r, j := s.now(), &s.checker
	if r == nil {
		return errDown
	}
	j.mu.Lock()
	all := slices.Clone(j.tokens)
	j.mu.Unlock()
	ctx := withOperation(r.ctx, "step %d", number)
	if op.what == "create token" || len(all) == 0 {
		return r.createToken(ctx, fmt.Sprint("token", number))
	}
	t := all[max(0, len(all)-1-op.b%2)]
	switch op.what {
	case "log in":
		return r.logIn(ctx, t)
	case "revoke token":
		return r.revoke(ctx, t)
	}
	return r.verifyTokens(ctx)
}

func (r *run) createToken(ctx context.Context, name string) error {
	secret, err := r.tokens.Create(ctx, &token.Token{Name: name, Can: []token.Right{token.Admin}})
	if err != nil {
		return err
	}
	r.checker.mu.Lock()
	defer r.checker.mu.Unlock()
	r.checker.tokens = append(r.checker.tokens, &issued{name: name, secret: secret})
	return nil
}

// logIn starts a session. Logging in rewrites the token's record, and that write must not restore a token that another station has revoked.
func (r *run) logIn(ctx context.Context, t *issued) error {
	credential, err := r.tokens.Verify(ctx, token.Bearer, t.secret)
	if err != nil {
		return err
	}
	session, err := r.tokens.LogIn(ctx, credential)
	if err != nil {
		return err
	}
	r.checker.mu.Lock()
	defer r.checker.mu.Unlock()
	t.sessions = append(t.sessions, session.Secret)
	return nil
}

// revoke revokes a token and checks that this station rejects it immediately.
func (r *run) revoke(ctx context.Context, t *issued) error {
	j := &r.checker
	j.mu.Lock()
	t.doomed = true
	j.mu.Unlock()
	if r.plant != plantNoRevoke {
		if err := r.tokens.Revoke(ctx, t.name); err != nil {
			return err
		}
	}
	j.mu.Lock()
	t.revoked, t.revokedOn = true, r.station
	j.mu.Unlock()
	r.checkOwnRevocations()
	return nil
}

// checkOwnRevocations checks that a station still rejects the tokens that it revoked itself, even after a crash and when the cluster has no
// leader.
func (r *run) checkOwnRevocations() {
	j := &r.checker
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, t := range j.tokens {
		if t.revokedOn == r.station && slices.ContainsFunc(r.tokens.List(), func(has token.Token) bool { return has.Name == t.name }) {
			j.fail("%s has revoked %s, but still has it", r.name, t.name)
		}
	}
}

// verifyTokens contacts the leader and then checks that the station accepts a token or session if and only if it has not been revoked.
// Until the station has reached the leader, it may still accept a revoked token.
func (r *run) verifyTokens(ctx context.Context) error {
	j := &r.checker
	j.mu.Lock()
	var before []issued
	for _, t := range j.tokens {
		before = append(before, *t)
	}
	j.mu.Unlock()
	if err := r.registry.Sync(ctx); err != nil {
		return err
	}
	for i, t := range before {
		for n, secret := range append([]string{t.secret}, t.sessions...) {
			kind := token.Session
			if n == 0 {
				kind = token.Bearer
			}
			_, err := r.tokens.Verify(ctx, kind, secret)
			j.mu.Lock()
			if err == nil && t.revoked {
				j.fail("%s accepts a %s secret of %s, which was revoked", r.name, kind, t.name)
			}
			if err != nil && !j.tokens[i].doomed {
				j.fail("%s rejects a %s secret of %s: %v", r.name, kind, t.name, err)
			}
			j.mu.Unlock()
		}
	}
	return nil
}
