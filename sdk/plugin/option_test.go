package plugin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

var schema = plugin.Schema{
	{Name: "color", Type: plugin.String, Default: "red", OneOf: []string{"red", "green", "blue"}, Doc: "The color."},
	{Name: "title", Type: plugin.String, Doc: "The title."},
	{Name: "loud", Type: plugin.Bool, Default: "false", Doc: "Whether it is loud."},
	{Name: "offset", Type: plugin.Integer, Default: "-3", Doc: "The start offset."},
	{Name: "workers", Type: plugin.Integer, Default: "4", Min: 1, Max: 64, Doc: "The number of workers."},
	{Name: "keep", Type: plugin.Duration, Default: "0", Doc: "The retention period. 0 means forever."},
	{Name: "names", Type: plugin.List, Default: "[]", Doc: "A list of names."},
}

func TestValidSchemas(t *testing.T) {
	if err := schema.Check(); err != nil {
		t.Error(err)
	}
	if err := plugin.Schema(nil).Check(); err != nil {
		t.Error(err)
	}
}

func TestParse(t *testing.T) {
	v, err := schema.Parse(nil)
	if err != nil {
		t.Fatal(err)
	}
	defaults := plugin.Values{
		"color": "red", "title": "", "loud": false, "offset": int64(-3), "workers": int64(4),
		"keep": time.Duration(0), "names": []string{},
	}
	if d := cmp.Diff(defaults, v); d != "" {
		t.Errorf("defaults (-want +got):\n%s", d)
	}
	v, err = schema.Parse(map[string]string{
		"color": "blue", "title": "Fünf", "loud": "true", "offset": "-9223372036854775808", "workers": "64",
		"keep": "30d", "names": `["a", ""]`,
	})
	if err != nil {
		t.Fatal(err)
	}
	got := []any{
		v.String("color"), v.String("title"), v.Bool("loud"), v.Integer("offset"), v.Integer("workers"),
		v.Duration("keep"), v.List("names"),
	}
	want := []any{"blue", "Fünf", true, int64(-1 << 63), int64(64), 720 * time.Hour, []string{"a", ""}}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	for text, want := range map[string]time.Duration{
		"90m": 90 * time.Minute, "1h30m": 90 * time.Minute, "106751d": 106_751 * 24 * time.Hour, "0d": 0,
	} {
		if v, err := schema.Parse(map[string]string{"keep": text}); err != nil || v.Duration("keep") != want {
			t.Errorf("parsing %q: got %v, %v; want %v", text, v["keep"], err, want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	for _, c := range []struct{ name, value, message string }{
		{"color", "Red", `The color option is "Red"; it must be red, green or blue.`},
		{"color", "", `it must be red, green or blue.`},
		{"title", "\xff", `The title option is "\xff"; it must be a string.`},
		{"loud", "yes", `it must be true or false.`},
		{"offset", "1.0", `it must be a whole number.`},
		{"offset", "9223372036854775808", `it must be a whole number.`},
		{"workers", "0", `The workers option is "0"; it must be a whole number from 1 to 64.`},
		{"workers", "65", `a whole number from 1 to 64.`},
		{"keep", "soon", `The keep option is "soon"; it must be a duration such as 90s, 720h or 30d, or 0.`},
		{"keep", "", `it must be a duration`}, {"keep", "-1h", `it must be a duration`},
		{"keep", "d", `it must be a duration`}, {"keep", "106752d", `it must be a duration`},
		{"keep", "18446744073709551615d", `it must be a duration`},
		{"names", "a", `it must be a list of strings such as ["a", "b"].`},
		{"names", "null", `it must be a list`}, {"names", `["a", null]`, `it must be a list`},
		{"names", `[1]`, `it must be a list`}, {"names", "[\"\xff\"]", `it must be a list`},
		{"size", "1", `The plugin has no option "size". Available options: color, title, loud, offset, workers, keep, names.`},
	} {
		_, err := schema.Parse(map[string]string{c.name: c.value})
		if !errs.Is(err, errs.Invalid) || !strings.Contains(errs.From(err).Text(), c.message) {
			t.Errorf("%s = %q: got %v, want errs.Invalid containing %q", c.name, c.value, err, c.message)
		}
	}
	_, err := plugin.Schema(nil).Parse(map[string]string{"a": "1"})
	if want := `has no option "a". It has no options.`; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("empty schema: got %v, want an error ending in %q", err, want)
	}
}

func TestInvalidSchemas(t *testing.T) {
	ok := schema[0]
	with := func(change func(*plugin.Option)) plugin.Schema {
		o := ok
		change(&o)
		return plugin.Schema{o}
	}
	for message, s := range map[string]plugin.Schema{
		"declared twice":         {ok, ok},
		"the name must":          with(func(o *plugin.Option) { o.Name = "Color" }),
		"start with a letter":    with(func(o *plugin.Option) { o.Name = "1st" }),
		"at most 64 characters":  with(func(o *plugin.Option) { o.Name = strings.Repeat("a", 65) }),
		"are reserved":           with(func(o *plugin.Option) { o.Name = "listen" }),
		`"text" is unknown`:      with(func(o *plugin.Option) { o.Type = "text" }),
		"only a string":          with(func(o *plugin.Option) { o.Type = plugin.Bool }),
		"only an integer":        with(func(o *plugin.Option) { o.Max = 1 }),
		"greater than Max":       {{Name: "n", Type: plugin.Integer, Default: "1", Min: 2, Max: 1, Doc: "N."}},
		"invalid default":        with(func(o *plugin.Option) { o.Default = "grey" }),
		"from 1 to 2":            {{Name: "n", Type: plugin.Integer, Default: "3", Min: 1, Max: 2, Doc: "N."}},
		"a single line":          with(func(o *plugin.Option) { o.Doc = " " }),
		"describes the option":   with(func(o *plugin.Option) { o.Doc = "a\nb" }),
		"longer than 1000 bytes": with(func(o *plugin.Option) { o.Doc = strings.Repeat("a", 1001) }),
		"more than 100 values":   with(func(o *plugin.Option) { o.OneOf = make([]string, 101) }),
		"at most 100 options":    make(plugin.Schema, 101),
	} {
		if err := s.Check(); !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), message) {
			t.Errorf("got %v, want errs.Invalid containing %q", err, message)
		}
	}
}

func TestListText(t *testing.T) {
	for want, list := range map[string][]string{"[]": nil, `["a","\""]`: {"a", `"`}} {
		if got := plugin.ListText(list); got != want {
			t.Errorf("ListText(%q) = %s, want %s", list, got, want)
		}
	}
}

func TestValuesOfTheWrongType(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("Integer did not panic for a string option")
		}
	}()
	v, _ := schema.Parse(nil)
	v.Integer("color")
}

func TestRequiredSecret(t *testing.T) {
	url := plugin.Option{Name: "url", Type: plugin.String, Required: true, Secret: true, Doc: "The URL."}
	if err := (plugin.Schema{url}).Check(); err != nil {
		t.Fatal(err)
	}
	if _, err := (plugin.Schema{url}).Parse(nil); err == nil || err.Error() != "The url option is required." {
		t.Errorf("without a value: got %v", err)
	}
	if err := url.Check("hunter2\xff"); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("invalid value: got %v, want an error that does not quote it", err)
	}
	url.Default = "hunter2"
	if err := (plugin.Schema{url}).Check(); !errs.Is(err, errs.Invalid) {
		t.Errorf("with a default: got %v, want errs.Invalid", err)
	}
}
