package instance

import (
	"strings"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Selector is an ID, or a prefix of instances such as "cart:*" or "room:ada.*". The empty Selector selects everything.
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

// Has reports whether s selects an object.
func (s Selector) Has(object id.Object) bool {
	stem, many := s.Stem()
	return s == "" || object == stem || many && strings.HasPrefix(string(object), string(stem))
}

// Prefix returns a prefix of all instances of a script that s selects, or "" if there can be none.
func (s Selector) Prefix(script id.Object) string {
	switch stem, _ := s.Stem(); {
	case s == "":
		return Prefix(script)
	case strings.HasPrefix(string(stem), Prefix(script)):
		return string(stem)
	}
	return ""
}
