package luahost

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// TestErrorPage: a page that nobody could read is refused when the script is saved, with the line.
func TestErrorPage(t *testing.T) {
	for source, want := range map[string]string{
		``: "",
		`object.error_page = "<h1>{{status}}</h1>{{#code}}{{message}}{{/code}}"`:  "",
		`object.error_page = "error.html"`:                                        "has the string \"error.html\", which is no page; write `object.error_page = embed \"error.html\"`",
		`object.error_page = {}`:                                                  "has a table, which is no page",
		`object.error_page = "<p>\n{{#code}}"`:                                    "cannot be shown: line 2 of the template: {{#code}} is never closed",
		`object.error_page = "<p>" .. ("x"):rep(300000)`:                          "the template is longer than 256 KiB",
		`object.error_page = "<p>" object = {}`:                                   "a later `object = …` loses the `object.error_page`",
		`object = { name = "x",` + "\n" + `  error_page = "<p>{{", version = 1 }`: "cannot be shown: line 1 of the template: the tag {{ has no }}",
	} {
		err := load(t, "local x = 1\n"+source).Check()
		if want == "" && err == nil {
			continue
		}
		wrong := errs.From(err)
		if !errs.Is(err, errs.Source) || want == "" || !strings.Contains(wrong.Message, want) || wrong.Line != 2+strings.Count(source, "\n") {
			t.Errorf("%s: %+v, want %q", source, wrong, want)
		}
	}
	if got := string(load(t, `object = { name = "x", error_page = "<p>" }`).Declares(1000)); got != `{"name":"x"}` {
		t.Errorf("the script says %s of itself", got)
	}
}

// TestFillErrorPage: values are escaped, and what a page costs is bounded.
func TestFillErrorPage(t *testing.T) {
	message := []model.Field{{Name: "message", Value: "<b>" + strings.Repeat("x", 1000)}}
	if page, err := FillErrorPage("<p>{{message}}{{none}}", message, quick()); err != nil || string(page) != "<p>&lt;b&gt;"+message[0].Value[3:] {
		t.Errorf("got %.100s, %v", page, err)
	}
	for _, n := range []int{2000, 20000} { // 2 MB and 20 MB
		if page, err := FillErrorPage(strings.Repeat("{{message}}", n), message, DefaultLimits()); !errs.Is(err, errs.Limit) {
			t.Errorf("a page of %d bytes: %v", len(page), err)
		}
	}
}
