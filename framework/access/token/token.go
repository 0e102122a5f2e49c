// Package token implements access tokens, including their rights, their secrets, and the console logins derived from them. It is
// independent of HTTP. The main type is Manager.
package token

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Prefix is the prefix of every token's secret. It distinguishes tokens from the credentials that scripts define.
const Prefix = "station_"

// StationName is the author name recorded for changes that the station makes itself or reads from script files. No token can have this
// name.
const StationName = "station"

// Right is a permission that a token grants.
type Right string

// The rights.
const (
	Call   Right = "call"   // call objects, including private ones
	Read   Right = "read"   // inspect objects and the station
	Write  Right = "write"  // change state, files and jobs; includes Read
	Deploy Right = "deploy" // change and run code; includes Call and Write, because a script can do both
	Admin  Right = "admin"  // manage tokens and the cluster; includes all other rights
)

// Rights lists all rights, from the narrowest to the widest.
var Rights = []Right{Call, Read, Write, Deploy, Admin}

// includes maps each right to the rights that it implies.
var includes = map[Right][]Right{
	Call:   {Call},
	Read:   {Read},
	Write:  {Read, Write},
	Deploy: {Call, Read, Write, Deploy},
	Admin:  Rights,
}

// Scope is a comma-separated list of object ID patterns, in which "*" matches any number of characters. The empty Scope contains
// all objects.
type Scope string

// Contains reports whether one of the patterns matches the object or its tenant.
func (s Scope) Contains(object id.Object) bool {
	if s == "" {
		return true
	}
	for pattern := range strings.SplitSeq(string(s), ",") {
		if matches, err := path.Match(pattern, string(object)); matches && err == nil {
			return true
		}
	}
	tenant, mounted := object.Tenant()
	return mounted && s.Contains(tenant)
}

// Names reports whether a pattern spells out a tenant's name, and grants the tenant or some of its mounted instances because of that name.
func (s Scope) Names(tenant id.Object) bool {
	for pattern := range strings.SplitSeq(string(s), ",") {
		names, mounted := pattern[strings.IndexByte(pattern, ':')+1:], ".~"
		if i := strings.LastIndexByte(names, '.'); i >= 0 {
			mounted = names[i:] // a name that this part of the pattern matches
		}
		grants := func(name string) bool {
			return Scope(pattern).Contains(tenant.Script()+id.Object(":"+name)) ||
				names != "" && Scope(names).Contains(tenant.Script()+id.Object("."+name+mounted))
		}
		if strings.Contains(pattern, tenant.Name()) && grants(tenant.Name()) && !grants("~") {
			return true
		}
	}
	return false
}

// Instances returns the instances that the scope names without a "*", in order.
func (s Scope) Instances() (names []id.Object) {
	for pattern := range strings.SplitSeq(string(s), ",") {
		if name, err := id.ParseObject(pattern); err == nil && name.IsInstance() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Token describes a token. It contains no secret.
type Token struct {
	Name    string    `json:"name"`
	Can     []Right   `json:"can"` // as granted, without the rights that these include
	Only    Scope     `json:"only,omitzero"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires,omitzero"` // zero if the token never expires
}

// Has reports whether the token grants a right, at least for the objects in t.Only.
func (t *Token) Has(need Right) bool {
	return slices.ContainsFunc(t.Can, func(r Right) bool { return slices.Contains(includes[r], need) })
}

// Expired reports whether the token has expired at the given time.
func (t *Token) Expired(now time.Time) bool { return !t.Expires.IsZero() && !now.Before(t.Expires) }

// maxScope is the maximum length of a Scope in bytes.
const maxScope = 512

var (
	validName  = regexp.MustCompile(`^[a-z0-9][a-z0-9_.@-]{0,63}$`)
	validScope = regexp.MustCompile(`^[a-z0-9_.:*-]+(,[a-z0-9_.:*-]+)*$`)
)

// validate returns errs.Invalid if t does not describe a token that can be created.
func (t *Token) validate() error {
	const rights = "Use call, read, write, deploy or admin."
	for _, r := range t.Can {
		if includes[r] == nil {
			return errs.New(errs.Invalid, "bad_token_spec", "%q is not a right. %s", textutil.Clip(string(r), 64), rights)
		}
	}
	switch {
	case !validName.MatchString(t.Name):
		return errs.New(errs.Invalid, "bad_token_spec",
			"%q is not a valid token name. Use 1 to 64 characters from a-z, 0-9, '_', '.', '@' and '-', starting with a letter or digit.",
			textutil.Clip(t.Name, 64))
	case t.Name == id.RoleOperator:
		return errs.New(errs.Invalid, "bad_token_spec", "The name %q is reserved for the local operator. Choose another name.", t.Name)
	case t.Name == StationName:
		return errs.New(errs.Invalid, "bad_token_spec", "The name %q is reserved for the station itself. Choose another name.", t.Name)
	case len(t.Can) == 0:
		return errs.New(errs.Invalid, "bad_token_spec", "A token needs at least one right. %s", rights)
	case t.Only == "":
	case len(t.Only) > maxScope || !validScope.MatchString(string(t.Only)):
		return errs.New(errs.Invalid, "bad_token_spec",
			`%q is not a valid list of objects. Use object IDs or patterns such as "shop*", separated by commas, in at most %d bytes.`,
			textutil.Clip(string(t.Only), 64), maxScope)
	case t.Has(Admin):
		return errs.New(errs.Invalid, "bad_token_spec",
			"An admin token cannot be limited to specific objects because it can create other tokens. Grant the deploy right instead.")
	}
	return nil
}

// newSecret returns a secret with 130 random bits.
func newSecret() string { return strings.ToLower(rand.Text()) }

// OccursIn reports whether text contains something that has the form of a token.
func OccursIn(text string) bool { return tokenPattern.MatchString(text) }

var tokenPattern = regexp.MustCompile(Prefix + `[a-z2-7]{26}`)

// hash returns the stored form of a secret. Secrets are random, so a fast hash without a salt is enough.
func hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}
