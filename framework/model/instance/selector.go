package instance

import (
	"strings"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Selector is an ID, or a prefix of instances such as "cart:*" or "room:team.ada.*". If it selects a tenant, it also selects the tenant's
// mounted instances. The empty Selector selects everything.
type Selector string

// Check returns errs.Invalid if s is empty or malformed.
func (s Selector) Check() error {
	stem, many := s.Stem()
	switch {
	case strings.Contains(string(stem), "*"), many && !strings.Contains(string(stem), ":"):
		return errs.New(errs.Invalid, "bad_object_id", `A wildcard selects instances, and must come last, as in "cart:*".`)
	case many:
		stem += "a"
	}
	_, err := id.ParseObject(string(stem))
	return err
}

// Stem returns s without its wildcard, and reports whether it had one.
func (s Selector) Stem() (stem id.Object, many bool) {
	text, many := strings.CutSuffix(string(s), "*")
	return id.Object(text), many
}

// All returns the Selector of all instances of a script.
func All(script id.Object) Selector { return Selector(Prefix(script) + "*") }

// Has reports whether s selects an object.
func (s Selector) Has(object id.Object) bool {
	tenant, mounted := object.Tenant()
	return s.Matches(object) || mounted && s.Matches(tenant)
}

// Matches reports whether s selects an object by its own ID, and not through its tenant.
func (s Selector) Matches(object id.Object) bool {
	stem, many := s.Stem()
	if !many {
		return s == "" || object == stem
	}
	owner, within := stem.Tenant() // "room:team.ada.*" must not match the rooms of the tenants of a script "team.ada"
	tenant, _ := object.Tenant()
	return strings.HasPrefix(string(object), string(stem)) && (!within || tenant == owner)
}

// Rename returns the ID that a selected object gets if s is renamed, or the same ID if to is empty. Either both selectors have a wildcard,
// or neither does. The result is not validated.
func (s Selector) Rename(object id.Object, to Selector) id.Object {
	if to == "" {
		return object
	}
	if tenant, mounted := object.Tenant(); mounted && !s.Matches(object) {
		return id.Object(MountedPrefix(object.Script(), s.Rename(tenant, to)) + ownName(object))
	}
	from, _ := s.Stem()
	stem, _ := to.Stem()
	return stem + id.Object(strings.TrimPrefix(string(object), string(from)))
}

// Prefix returns a prefix of all instances of a script that s selects, or "" if there can be none.
func (s Selector) Prefix(script id.Object) string {
	switch stem, _ := s.Stem(); {
	case s == "":
		return Prefix(script)
	case strings.HasPrefix(string(stem), Prefix(script)):
		return string(stem)
	case stem.IsInstance():
		return strings.TrimSuffix(MountedPrefix(script, stem), Separator)
	}
	return ""
}
