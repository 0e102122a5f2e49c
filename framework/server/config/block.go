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

// block is a part of the file whose settings a schema declares: the station's own, or a plugin's.
type block struct {
	*loader
	title string // as messages and Settings name it; empty for the station's own
	body  *hclsyntax.Body
	given map[string]Setting
}

// take reads the settings of a schema from wherever they come, and notes what is wrong.
func (b *block) take(schema plugin.Schema, t target) {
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
				b.fault(s, "%s", errs.From(err).Text())
				s.Value = o.Default
			}
		}
		b.given[o.Name] = s
	}
}

// unknown notes the attributes that are no settings. what names their place, and more what else there is.
func (b *block) unknown(known []string, what, more string) {
	for _, a := range b.body.Attributes {
		if _, ok := b.given[a.Name]; !ok {
			b.wrong(a.NameRange, "There is no %s.%s There are %s%s.", fmt.Sprintf(what, cut(a.Name)), meant(a.Name, known), listed(known), more)
		}
	}
}

// text gives the value of a setting.
func (b *block) text(name string) string { return b.given[name].Value }

// list gives the value of a setting that is a list.
func (b *block) list(name string) []string {
	var list []string
	if err := json.Unmarshal([]byte(b.text(name)), &list); err != nil {
		panic(err) // plugin.Option.Check has read it
	}
	return list
}

// names gives the names of variables that a setting lists.
func (b *block) names(setting string) []string {
	list := b.list(setting)
	for _, name := range list {
		if name == "" || strings.ContainsAny(name, "=\x00") { // what follows may be a secret, and is not shown
			b.fault(b.given[setting], "This lists names of environment variables alone, such as MAIL_KEY: their values are read from the environment.")
			break
		}
	}
	return list
}

// path gives the path that a setting names. Those of the file, and its defaults, are
// below its folder, so that a default may be written down and means the same.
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

// folder is the one of the file; it is empty for the working directory.
func (l *loader) folder() string {
	if dir := filepath.Dir(l.src.File); dir != "." {
		return dir
	}
	return ""
}
