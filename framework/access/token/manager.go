package token

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/internal/perclient"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Limits on tokens and logins.
const (
	MaxTokens       = 1000
	MaxLogins       = 20 // sessions per token, and also unused links per token; a new one replaces the oldest
	LinkLifetime    = 15 * time.Minute
	SessionLifetime = 30 * 24 * time.Hour
)

// Table stores one JSON record per token. A standalone station uses a reserved.Table, and a cluster uses its registry. See reserved.Table
// for documentation of the methods.
type Table interface {
	Revision() uint64
	Records() map[string]json.RawMessage
	// Update may call change more than once.
	Update(ctx context.Context, change func(records map[string]json.RawMessage) (map[string]json.RawMessage, error)) error
}

// Kind identifies a type of secret. A secret issued as one kind is never accepted as another.
type Kind string

// The kinds of secrets.
const (
	Bearer  Kind = "bearer"  // the token itself
	Link    Kind = "link"    // the single-use code in a login link
	Session Kind = "session" // the cookie of a console login
)

// record is the stored form of a token. It also holds the token's logins, so that a single write revokes the token and ends its logins.
type record struct {
	Token
	Secrets []secret `json:"secrets"` // oldest first
}

type secret struct {
	Kind    Kind      `json:"kind"`
	Hash    string    `json:"hash"`
	Expires time.Time `json:"expires,omitzero"` // never after the token expires
}

func (s *secret) expired(now time.Time) bool { return !s.Expires.IsZero() && !now.Before(s.Expires) }

// Credential is a secret that a client has presented, together with the token that the secret belongs to.
type Credential struct {
	Token *Token // must not be modified
	secret
}

// Manager creates, verifies and revokes tokens. It is safe for concurrent use. Verifying a valid secret reads only memory.
type Manager struct {
	table  Table
	syncs  *rate.Limiter                          // limits how often an unknown secret makes a replicated table catch up
	logins perclient.Table[string, *rate.Limiter] // by token name; every login is a write, and any token may log in

	indexing sync.Mutex // held while the index is rebuilt
	index    atomic.Pointer[index]
}

// replicated is a Table whose Records may lag behind changes that were made on other stations.
type replicated interface {
	Sync(ctx context.Context) error
}

// syncTimeout limits how long Verify waits for a replicated table.
const syncTimeout = time.Second

// index is the decoded form of one revision of the table.
type index struct {
	revision uint64
	tokens   []Token                // sorted by name
	byHash   map[string]*Credential // includes expired secrets
}

// NewManager returns a Manager for the tokens in a table.
func NewManager(table Table) *Manager {
	logins := perclient.New[string](MaxTokens, func() *rate.Limiter { return rate.NewLimiter(1, 2*MaxLogins) })
	return &Manager{table: table, syncs: rate.NewLimiter(2, 10), logins: logins}
}

func (m *Manager) current() *index {
	if known := m.index.Load(); known != nil && known.revision == m.table.Revision() {
		return known
	}
	m.indexing.Lock()
	defer m.indexing.Unlock()
	revision := m.table.Revision() // read before the records, so that a concurrent change makes the new index outdated
	if known := m.index.Load(); known != nil && known.revision == revision {
		return known
	}
	next := &index{revision: revision, byHash: map[string]*Credential{}}
	records := m.table.Records()
	for _, name := range slices.Sorted(maps.Keys(records)) {
		r := decode(name, records[name])
		next.tokens = append(next.tokens, r.Token)
		for _, s := range r.Secrets {
			next.byHash[s.Hash] = &Credential{Token: &r.Token, secret: s}
		}
	}
	m.index.Store(next)
	return next
}

// decode parses a record. An unreadable record becomes a token without rights or secrets, which can be listed and revoked.
func decode(name string, stored json.RawMessage) *record {
	r := new(record)
	if json.Unmarshal(stored, r) != nil {
		return &record{Token: Token{Name: name}}
	}
	return r
}

// List returns all tokens, including expired ones, sorted by name.
func (m *Manager) List() []Token { return slices.Clone(m.current().tokens) }

// Naming returns the name of an unexpired token whose scope names a tenant, or "" if there is none.
func (m *Manager) Naming(tenant id.Object) string { return cmp.Or(m.Granting(tenant, tenant)...) }

// Granting returns the names of the unexpired tokens whose scope names a tenant, or covers it but not another one.
func (m *Manager) Granting(tenant, except id.Object) (names []string) {
	for _, t := range m.current().tokens {
		if (t.Only.Names(tenant) || t.Only.Contains(tenant) && !t.Only.Contains(except)) && !t.Expired(time.Now()) {
			names = append(names, t.Name)
		}
	}
	return names
}

// Verify returns the credential for a secret. It returns errs.Unauthorized if the secret is unknown, expired or revoked.
func (m *Manager) Verify(ctx context.Context, kind Kind, presented string) (*Credential, error) {
	hashed := hash(presented)
	c := m.current().byHash[hashed]
	if c == nil && m.catchUp(ctx) {
		c = m.current().byHash[hashed]
	}
	if c == nil || c.Kind != kind || c.expired(time.Now()) {
		return nil, invalid(kind)
	}
	return c, nil
}

// catchUp brings a replicated table up to date and reports whether it did so. This is needed behind a load balancer, where a client may
// present a secret that another station issued a moment ago.
func (m *Manager) catchUp(ctx context.Context) bool {
	table, lags := m.table.(replicated)
	if !lags || !m.syncs.Allow() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	return table.Sync(ctx) == nil
}

// Recheck returns errs.Unauthorized if a credential has expired or has been revoked since it was verified.
func (m *Manager) Recheck(c *Credential) error {
	if m.current().byHash[c.Hash] == nil || c.expired(time.Now()) {
		return invalid(c.Kind)
	}
	return nil
}

func invalid(kind Kind) error {
	switch kind {
	case Link:
		return errs.New(errs.Unauthorized, "invalid_link", "This login link has expired or was already used. Please request a new one.")
	case Session:
		return errs.New(errs.Unauthorized, "invalid_token", "Your session has ended. Please log in again.")
	case Bearer:
	}
	return errs.New(errs.Unauthorized, "invalid_token", "The token is unknown, has expired or was revoked.")
}

// Create stores a token and returns its secret, which cannot be retrieved later. It sets t.Created. A new token replaces an expired one
// with the same name. Errors: errs.Invalid, errs.Conflict, or an error from the table.
func (m *Manager) Create(ctx context.Context, t *Token) (string, error) {
	if err := t.validate(); err != nil {
		return "", err
	}
	t.Created = time.Now().UTC()
	t.Can = slices.DeleteFunc(slices.Clone(Rights), func(r Right) bool { return !slices.Contains(t.Can, r) })
	bearer := Prefix + newSecret()
	err := m.table.Update(ctx, func(records map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		old, exists := records[t.Name]
		if exists && !decode(t.Name, old).Expired(t.Created) {
			return nil, errs.New(errs.Conflict, "token_exists",
				"A token named %q already exists. Revoke it first, or choose another name.", t.Name)
		}
		if !exists && len(records) >= MaxTokens {
			return nil, errs.New(errs.Conflict, "too_many_tokens",
				"There are already %d tokens. Revoke any that you no longer use.", MaxTokens)
		}
		return encode(&record{Token: *t, Secrets: []secret{{Kind: Bearer, Hash: hash(bearer), Expires: t.Expires}}})
	})
	if err != nil {
		return "", err
	}
	return bearer, nil
}

func encode(r *record) (map[string]json.RawMessage, error) {
	text, err := json.Marshal(r)
	return map[string]json.RawMessage{r.Name: text}, err
}

// Revoke deletes a token with all its links and sessions. Errors: errs.NotFound, or an error from the table.
func (m *Manager) Revoke(ctx context.Context, name string) error {
	return m.table.Update(ctx, func(records map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		if records[name] == nil {
			return nil, noSuchToken(name)
		}
		return map[string]json.RawMessage{name: nil}, nil
	})
}

func noSuchToken(name string) error {
	if strings.HasPrefix(name, Prefix) { // do not repeat a secret
		return errs.New(errs.NotFound, "no_such_token", "There is no token with this name. Use the token's name, not its secret.")
	}
	return errs.New(errs.NotFound, "no_such_token", "There is no token named %q.", textutil.Clip(name, 64))
}

// Login is a new link code or session cookie.
type Login struct {
	Secret  string
	Expires time.Time
}

// NewLink returns a single-use code for LogIn. Errors: errs.NotFound, errs.Conflict if the token has expired, or an error from the table.
func (m *Manager) NewLink(ctx context.Context, name string) (link Login, err error) {
	err = m.table.Update(ctx, func(records map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		if records[name] == nil {
			return nil, noSuchToken(name)
		}
		r := decode(name, records[name])
		if r.Expired(time.Now()) {
			return nil, errs.New(errs.Conflict, "token_expired", "The token %q has expired. Create it again.", name)
		}
		link = r.addLogin(Link, LinkLifetime)
		return encode(r)
	})
	return link, err
}

// LogIn starts a session for a verified token or link code. A link code is consumed in the process. Errors: errs.Unauthorized, errs.Busy,
// or an error from the table.
func (m *Manager) LogIn(ctx context.Context, c *Credential) (session Login, err error) {
	if !m.logins.Of(c.Token.Name).Allow() {
		return Login{}, &errs.Error{Kind: errs.Busy, RetryAfter: time.Second, Message: "Too many logins with this token. Try again later."}
	}
	err = m.change(ctx, c, func(r *record) {
		if c.Kind == Link {
			r.remove(c.Hash)
		}
		session = r.addLogin(Session, SessionLifetime)
	})
	return session, err
}

// LogOut ends a session. Errors: errs.Unauthorized if the session has already ended, or an error from the table.
func (m *Manager) LogOut(ctx context.Context, session *Credential) error {
	return m.change(ctx, session, func(r *record) { r.remove(session.Hash) })
}

// change edits the record of a credential's token, provided that the record still contains the credential.
func (m *Manager) change(ctx context.Context, c *Credential, edit func(*record)) error {
	return m.table.Update(ctx, func(records map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		r := decode(c.Token.Name, records[c.Token.Name])
		if !slices.ContainsFunc(r.Secrets, func(s secret) bool { return s.Hash == c.Hash }) {
			return nil, invalid(c.Kind)
		}
		edit(r)
		return encode(r)
	})
}

func (r *record) remove(hashed string) {
	r.Secrets = slices.DeleteFunc(r.Secrets, func(s secret) bool { return s.Hash == hashed })
}

// addLogin adds a link or a session and drops expired secrets. If there are too many logins of that kind, it also drops the oldest one.
func (r *record) addLogin(kind Kind, lifetime time.Duration) Login {
	now := time.Now().UTC()
	r.Secrets = slices.DeleteFunc(r.Secrets, func(s secret) bool { return s.expired(now) })
	others := slices.DeleteFunc(slices.Clone(r.Secrets), func(s secret) bool { return s.Kind != kind })
	if len(others) >= MaxLogins {
		r.remove(others[0].Hash)
	}
	login := Login{Secret: newSecret(), Expires: now.Add(lifetime)}
	if r.Expired(login.Expires) {
		login.Expires = r.Expires
	}
	r.Secrets = append(r.Secrets, secret{Kind: kind, Hash: hash(login.Secret), Expires: login.Expires})
	return login
}
