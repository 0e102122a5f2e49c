package api

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// This file determines who the caller is. rights.go determines what the caller may do.

// sessionCookie is the name of the console's cookie. The __Host- prefix tells browsers not to let other hosts set the cookie.
const sessionCookie = "__Host-station"

// recheckInterval is how often a running request checks that its token is still valid.
const recheckInterval = 500 * time.Millisecond

// operator is the identity assigned to requests that reach the operator listener directly.
var operator = id.Caller{Roles: []string{id.RoleOperator}}

// authenticate identifies the caller and removes the station's credentials from the request. It returns errs.Unauthorized for an invalid
// token. An invalid cookie leaves the caller anonymous so that the login page still loads.
func (x dispatcher) authenticate() error {
	x.AtDomain = x.isDomain()
	bearer, session := takeBearer(x.r.Header), ""
	if x.AtDomain {
		session = takeSession(x.r)
	}
	switch {
	case bearer != "":
		x.sentToken = true
		c, err := x.verifier.Verify(x.r.Context(), token.Bearer, bearer)
		if err != nil {
			return err
		}
		x.setCredential(c)
	case session != "":
		if c, err := x.verifier.Verify(x.r.Context(), token.Session, session); err == nil {
			x.setCredential(c)
		}
	case x.isLocal() && x.Sender == sameOrigin:
		x.Caller = operator
	}
	return nil
}

// setCredential sets the caller's identity from a token. Only tokens that can deploy get the operator role. That role reveals script errors
// and is inherited by nested calls, but such a token could gain the same access by deploying a script.
func (x dispatcher) setCredential(c *token.Credential) {
	x.credential, x.Token, x.Session = c, c.Token, c.Kind == token.Session
	x.Caller = id.Caller{User: c.Token.Name}
	if c.Token.Has(token.Deploy) {
		x.Caller.Roles = operator.Roles
	}
}

// isDomain reports whether the request is for the station's own host name. It always returns false for a direct request to the operator
// listener under a loopback name, so that the domain setting can never lock out the local operator.
func (x *exchange) isDomain() bool {
	if x.Domain == "" {
		return false
	}
	name, ok := hostName(x.r.Host)
	if !ok || x.Proxy != "" && !isCanonical(strings.ToLower(name)) || !strings.EqualFold(strings.TrimSuffix(name, "."), x.Domain) {
		return false
	}
	return x.ObjectsOnly || x.Proxy != "" || !listen.IsLoopback(name)
}

// isLocal reports whether the request reached the operator listener directly, using a local host name.
func (x *exchange) isLocal() bool { return !x.ObjectsOnly && x.Proxy == "" && !x.AtDomain }

// isVisitors reports whether the caller is treated as a visitor. Visitors do not see error details.
func (x *exchange) isVisitors() bool {
	if x.Token != nil {
		return !x.Caller.Has(id.RoleOperator)
	}
	return !x.isLocal()
}

// takeBearer removes the Authorization headers that contain a token and returns the first token. Other credentials are left for the script.
func takeBearer(header http.Header) (bearer string) {
	values := header["Authorization"]
	if len(values) == 0 {
		return ""
	}
	values = slices.DeleteFunc(values, func(value string) bool {
		words := strings.Fields(value)
		isToken := len(words) >= 2 && strings.EqualFold(words[0], "Bearer") && strings.HasPrefix(words[1], token.Prefix)
		if isToken && bearer == "" {
			bearer = strings.Join(words[1:], " ")
		}
		return isToken
	})
	header["Authorization"] = values
	if len(values) == 0 {
		delete(header, "Authorization")
	}
	return bearer
}

// takeSession removes all cookies from a request to the station's own host name. It returns the value of the session cookie, but only for a
// same-origin request.
func takeSession(r *http.Request) string {
	cookie, err := r.Cookie(sessionCookie)
	delete(r.Header, "Cookie")
	if err != nil || !isFromOwnPage(r) {
		return ""
	}
	return cookie.Value
}

// isFromOwnPage reports whether the browser marked the request as same-origin. The session cookie's SameSite=Strict attribute does not
// guarantee this, because browsers also send such cookies with requests from sibling subdomains and for links opened by other programs.
func isFromOwnPage(r *http.Request) bool { return first(r, "Sec-Fetch-Site") == "same-origin" }

// watchCredential watches the request's token. When the token expires or is revoked, it cancels the request's context and makes further
// reads of the body fail. This ends every kind of stream, including forwarded ones. The caller must call stop when the request ends.
func (x dispatcher) watchCredential() (stop func()) {
	ctx, cancel := context.WithCancelCause(x.r.Context())
	original := x.r
	x.r = x.r.WithContext(ctx)
	if x.r.Body != nil && x.r.Body != http.NoBody {
		x.r.Body = revocableBody{ReadCloser: x.r.Body, revoked: func() error { return revocation(ctx) }}
	}
	tokens, credential := x.Tokens, x.credential
	go func() {
		for timeutil.Sleep(ctx, recheckInterval); ctx.Err() == nil; timeutil.Sleep(ctx, recheckInterval) {
			if err := tokens.Recheck(credential); err != nil {
				cancel(err)
			}
		}
	}()
	return func() {
		cancel(nil)
		x.r = original // the canceled context would look like a disconnect
	}
}

// revocation returns the reason that watchCredential canceled ctx, or nil if watchCredential did not cancel it.
func revocation(ctx context.Context) error {
	if err := context.Cause(ctx); err != nil && errs.Is(err, errs.Unauthorized) {
		return err
	}
	return nil
}

// revocableBody is a request body that fails once the request's token, or the decision of its guard, is no longer valid.
type revocableBody struct {
	io.ReadCloser
	revoked func() error
}

// Read implements io.Reader.
func (b revocableBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if revoked := b.revoked(); revoked != nil {
		return 0, revoked
	}
	return n, err
}
