package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// maxFile is the maximum size of a settings file, in bytes.
const maxFile = 64 << 10

// read parses the settings file. It returns an empty body if the file is missing or unreadable.
func (l *loader) read() *hclsyntax.Body {
	if l.src.File == "" {
		return &hclsyntax.Body{}
	}
	text, err := readFile(l.src.File)
	if err != nil {
		l.problems = append(l.problems, Problem{At: l.src.File, Text: err.Error()})
		return &hclsyntax.Body{}
	}
	file, diags := hclsyntax.ParseConfig(text, l.src.File, hcl.InitialPos)
	for _, d := range diags {
		at := hcl.Range{Start: hcl.InitialPos}
		if d.Subject != nil {
			at = *d.Subject
		}
		l.errorAt(at, "%s.", strings.TrimRight(d.Summary+": "+d.Detail, ". "))
	}
	return file.Body.(*hclsyntax.Body)
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New(`no such file; run "station init" to create one`)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read-only
	text, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err == nil && len(text) > maxFile {
		err = fmt.Errorf("the file exceeds the size limit of %d KiB", maxFile>>10)
	}
	return text, err
}

// value validates an attribute against its option and returns the value as text. It records a problem if the value is
// invalid.
func (l *loader) value(a *hclsyntax.Attribute, o plugin.Option) (text string, ok bool) {
	v, ok := l.literal(a.Expr)
	if !ok {
		return "", false
	}
	text, t, kind := textOf(v)
	if t != o.Type && (o.Type != plugin.Duration || t != plugin.String && text != "0") {
		l.errorAt(a.Expr.Range(), "The %s option is %s; it must be %s.", o.Name, kind, o.Allowed())
		return "", false
	}
	if t == plugin.List {
		list := make([]string, v.LengthInt())
		for i, e := range v.AsValueSlice() {
			list[i], t, kind = textOf(e)
			if t != plugin.String {
				l.errorAt(a.Expr.(*hclsyntax.TupleConsExpr).Exprs[i].Range(),
					"The %s option contains %s; it must be %s.", o.Name, kind, o.Allowed())
				ok = false
			}
		}
		return plugin.ListText(list), ok
	}
	if err := o.Check(text); err != nil {
		l.errorAt(a.Expr.Range(), "%s", errs.From(err).Text())
		return "", false
	}
	return text, true
}

// literal evaluates a literal and records a problem for any other expression. Variables and calculations would turn the
// settings file into a program, which would be harder to understand and could be slow to evaluate with hostile input.
func (l *loader) literal(e hclsyntax.Expression) (cty.Value, bool) {
	wrong := hclsyntax.VisitAll(e, func(n hclsyntax.Node) hcl.Diagnostics {
		switch n.(type) {
		case *hclsyntax.LiteralValueExpr, *hclsyntax.TemplateExpr, *hclsyntax.TupleConsExpr, *hclsyntax.UnaryOpExpr:
			return nil
		}
		return hcl.Diagnostics{{Severity: hcl.DiagError, Subject: n.Range().Ptr()}}
	})
	v := cty.NilVal
	if !wrong.HasErrors() {
		v, wrong = e.Value(nil)
	}
	if wrong.HasErrors() {
		l.errorAt(*wrong[0].Subject, "Only literal values are allowed, not variables, functions or expressions. "+
			"Put strings in double quotes, and write $${ for a literal ${.")
		return v, false
	}
	return v, true
}

// textOf returns a value's text form, its type, and its description for error messages.
func textOf(v cty.Value) (text string, t plugin.Type, kind string) {
	switch {
	case v.IsNull():
		return "", "", "null"
	case v.Type() == cty.String:
		return v.AsString(), plugin.String, "a string"
	case v.Type() == cty.Bool:
		text = strconv.FormatBool(v.True())
		return text, plugin.Bool, text
	case v.Type() == cty.Number:
		if n, exact := v.AsBigFloat().Int64(); exact == 0 {
			text = strconv.FormatInt(n, 10)
		} else { // no option accepts such a number, and formatting it exactly could take hours
			f, _ := v.AsBigFloat().Float64()
			text = strconv.FormatFloat(f, 'g', -1, 64)
		}
		return text, plugin.Integer, "the number " + text
	}
	return "", plugin.List, "a list"
}
