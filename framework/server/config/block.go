package config

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// block is a section of the settings file whose settings are declared by a schema: the top level, the limits block or a plugin block.
type block struct {
	*loader
	title string // the name in messages and in Config.Settings; empty for the top level
	body  *hclsyntax.Body
	given map[string]Setting
}

// resolve resolves each setting in schema from its default, the file and the overrides, and records any problems.
func (b *block) resolve(schema plugin.Schema, t target) {
	for _, o := range schema {
		s := Setting{Block: b.title, Name: o.Name, Type: o.Type, Value: o.Default, From: Default}
		if a := b.body.Attributes[o.Name]; a != nil {
			if text, ok := b.value(a, o); ok {
				s.Value, s.From, s.value = text, File, a.Expr.Range()
				s.At = fmt.Sprintf("%s:%d", b.src.File, a.SrcRange.Start.Line)
			}
		}
		if over, ok := b.over(t, o.Name); ok {
			s.Value, s.From, s.At = over.Value, over.From, over.At
			if err := o.Check(over.Value); err != nil {
				b.invalid(s, "%s", errs.From(err).Text())
				s.Value = o.Default
			}
		}
		b.given[o.Name] = s
	}
}

// unknown records a problem for each attribute that is not a setting. The "what" parameter is a format string that describes
// the attribute, and "more" is appended to the list of known names.
func (b *block) unknown(known []string, what, more string) {
	for _, a := range b.body.Attributes {
		if _, ok := b.given[a.Name]; !ok {
			b.errorAt(a.NameRange, "Unknown %s.%s Valid names are %s%s.",
				fmt.Sprintf(what, cut(a.Name)), suggestion(a.Name, known), listed(known), more)
		}
	}
}

// text returns the value of a setting.
func (b *block) text(name string) string { return b.given[name].Value }

// list returns the value of a list setting.
func (b *block) list(name string) []string {
	var list []string
	if err := json.Unmarshal([]byte(b.text(name)), &list); err != nil {
		panic(err) // plugin.Option.Check has validated the value
	}
	return list
}

// names returns the value of a setting that lists environment variable names.
func (b *block) names(setting string) []string {
	list := b.list(setting)
	for _, name := range list {
		if name == "" || strings.ContainsAny(name, "=\x00") { // keep the name out of the message: a secret might follow the "="
			b.invalid(b.given[setting],
				"List only the names of environment variables, such as MAIL_KEY. Their values are read from the environment.")
			break
		}
	}
	return list
}

// path returns the value of a path setting. Paths in the settings file are relative to that file's folder. Default paths are
// too, so that a default means the same when it is written into the file.
func (b *block) path(name string) string {
	s := b.given[name]
	if s.From == Default || s.From == File {
		if dir := b.folder(); dir != "" && s.Value != "" && !filepath.IsAbs(s.Value) {
			s.Value = filepath.Join(dir, s.Value)
			b.given[name] = s
		}
	}
	return s.Value
}

// folder returns the settings file's folder, or "" if the file is in the working directory.
func (l *loader) folder() string {
	if dir := filepath.Dir(l.src.File); dir != "." {
		return dir
	}
	return ""
}
