package plugin

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/sdk/errs"
)

// Option declares one setting of a plugin. The declaration is used to parse the setting, supply its default and document it. The
// conformance suites do not set any options, so to run them on a plugin that has a required option, the test must replace that option with
// one that has a default.
type Option struct {
	Name    string   // a-z, 0-9 and _, starting with a letter; must not be in Reserved
	Type    Type     // determines how the value is parsed
	Default string   // value to use if the option is not set, in text form
	OneOf   []string // String only: the allowed values; empty allows any string
	Min     int64    // Integer only: the minimum; there are no bounds if Min and Max are both 0
	Max     int64    // Integer only: the maximum
	Doc     string   // one line that tells the operator what the option controls and what its values mean

	Required bool // String only: the operator must set a value that is not empty
	Secret   bool // String only: the station never displays the value, and the plugin must keep it out of errors and logs
}

// Schema declares all of a plugin's settings.
type Schema []Option

// Reserved lists the keys in a plugin's configuration block that control how the plugin is run. They cannot be used as
// option names.
var Reserved = []string{"program", "args", "sha256", "env", "listen"}

// Limits on a schema.
const (
	maxOptions = 100
	maxText    = 1000 // length in bytes of Default, Doc or an element of OneOf
	maxOneOf   = 100
)

// Check validates the schema itself. Errors: errs.Invalid.
func (s Schema) Check() error {
	if len(s) > maxOptions {
		return errs.New(errs.Invalid, "", "A plugin can have at most %d options, but this one declares %d.", maxOptions, len(s))
	}
	seen := map[string]bool{}
	for _, o := range s {
		if seen[o.Name] {
			return errs.New(errs.Invalid, "", "The %q option is declared twice.", o.Name)
		}
		seen[o.Name] = true
		if problem := o.problem(); problem != "" {
			return errs.New(errs.Invalid, "", "The declaration of the option %q is invalid: %s.", o.Name, problem)
		}
		if err := o.Check(o.Default); err != nil && !o.Required {
			return errs.New(errs.Invalid, "", "The %q option has an invalid default. %s", o.Name, errs.From(err).Text())
		}
	}
	return nil
}

// problem describes what is wrong with a declaration, apart from its default. It returns "" for a valid declaration.
func (o Option) problem() string {
	switch {
	case !isName(o.Name):
		return "the name must start with a letter and have at most 64 characters from a-z, 0-9 and _"
	case slices.Contains(Reserved, o.Name):
		return "the names " + join(Reserved, "and") + " are reserved"
	case o.Type.read() == nil:
		return fmt.Sprintf("the type %q is unknown", o.Type)
	case len(o.OneOf) > 0 && o.Type != String:
		return "only a string option can set OneOf"
	case (o.Required || o.Secret) && (o.Type != String || o.Default != ""):
		return "only a string option without a default can set Required or Secret"
	case o.Type != Integer && (o.Min != 0 || o.Max != 0):
		return "only an integer option can set Min and Max"
	case o.Min > o.Max:
		return "Min is greater than Max"
	case len(o.OneOf) > maxOneOf:
		return fmt.Sprintf("OneOf has more than %d values", maxOneOf)
	case strings.TrimSpace(o.Doc) == "" || strings.ContainsAny(o.Doc, "\r\n"):
		return "Doc must be a single line that describes the option"
	}
	for _, text := range append([]string{o.Default, o.Doc}, o.OneOf...) {
		if len(text) > maxText {
			return fmt.Sprintf("Default, Doc or a value in OneOf is longer than %d bytes", maxText)
		}
	}
	return ""
}

func isName(s string) bool {
	if s == "" || len(s) > 64 || s[0] < 'a' || s[0] > 'z' {
		return false
	}
	return strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789_") == ""
}

// Option returns the option with the given name.
func (s Schema) Option(name string) (o Option, ok bool) {
	i := slices.IndexFunc(s, func(o Option) bool { return o.Name == name })
	if i < 0 {
		return Option{}, false
	}
	return s[i], true
}

// Names returns the option names in declaration order.
func (s Schema) Names() []string {
	names := make([]string, len(s))
	for i, o := range s {
		names[i] = o.Name
	}
	return names
}

// Unknown returns the error for a setting that the schema does not declare.
func (s Schema) Unknown(name string) error {
	valid := "It has no options."
	if len(s) > 0 {
		valid = "Available options: " + strings.Join(s.Names(), ", ") + "."
	}
	return errs.New(errs.Invalid, "", "The plugin has no option %q. %s", name, valid)
}

// Check validates a value in text form. Errors: errs.Invalid, with a message that names the option, the allowed
// values and, unless it is secret, the value.
func (o Option) Check(text string) error {
	_, err := o.parse(text)
	return err
}

func (o Option) parse(text string) (any, error) {
	value, ok := o.Type.read()(text)
	if n, isInt := value.(int64); ok && isInt && (o.Min != 0 || o.Max != 0) {
		ok = o.Min <= n && n <= o.Max
	}
	switch {
	case o.Required && text == "":
		return nil, errs.New(errs.Invalid, "", "The %s option is required.", o.Name)
	case ok && (len(o.OneOf) == 0 || slices.Contains(o.OneOf, text)):
		return value, nil
	case o.Secret:
		return nil, errs.New(errs.Invalid, "", "The %s option is invalid; it must be %s.", o.Name, o.Allowed())
	}
	return nil, errs.New(errs.Invalid, "", "The %s option is %q; it must be %s.", o.Name, text, o.Allowed())
}

// Allowed describes the allowed values in a phrase that can end a sentence, such as "true or false".
func (o Option) Allowed() string {
	switch {
	case len(o.OneOf) > 0:
		return join(o.OneOf, "or")
	case o.Type == Integer && (o.Min != 0 || o.Max != 0):
		return fmt.Sprintf("a whole number from %d to %d", o.Min, o.Max)
	}
	return allowed[o.Type]
}

// Parse returns the value of every option, using the default for options that are missing from settings. The schema
// must pass Check. Errors: errs.Invalid for an unknown setting or an invalid value.
func (s Schema) Parse(settings map[string]string) (Values, error) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if _, ok := s.Option(name); !ok {
			return nil, s.Unknown(name)
		}
	}
	values := Values{}
	for _, o := range s {
		text, given := settings[o.Name]
		if !given {
			text = o.Default
		}
		v, err := o.parse(text)
		if err != nil {
			return nil, err
		}
		values[o.Name] = v
	}
	return values, nil
}

// join formats a list as an English phrase, such as "a, b and c".
func join(list []string, last string) string {
	if len(list) < 2 {
		return strings.Join(list, "")
	}
	end := len(list) - 1
	return strings.Join(list[:end], ", ") + " " + last + " " + list[end]
}
