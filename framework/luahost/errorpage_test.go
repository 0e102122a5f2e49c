package luahost

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// TestErrorPage checks that saving a script with an invalid error page fails, and that the error includes the line number.
func TestErrorPage(t *testing.T) {
	for source, want := range map[string]string{
		``: "",
		`object.error_page = "error.html"`: "is the string \"error.html\", which is not an HTML page; " +
			"use `object.error_page = embed \"error.html\"`",
		`object.error_page = {}`:                         "is a table, which is not an HTML page",
		`object.error_page = "<p>\n{{#code}}"`:           "cannot be rendered: line 2 of the template: {{#code}} is never closed",
		`object.error_page = "<p>" .. ("x"):rep(300000)`: "the template is longer than 256 KiB",
		`object.error_page = "<p>" object = {}`:          "a later `object = …` overwrites `object.error_page`",

		`object.error_page = "<h1>{{status}}</h1>{{#code}}{{message}}{{/code}}"`: "",
		`object = { name = "x",` + "\n" + `  error_page = "<p>{{", version = 1 }`: "cannot be rendered: line 1 of the template: " +
			"the tag {{ has no }}",
	} {
		err := load(t, "local x = 1\n"+source).Check()
		if want == "" && err == nil {
			continue
		}
		wrong := errs.From(err)
		if !errs.Is(err, errs.Source) || want == "" || !strings.Contains(wrong.Message, want) ||
			wrong.Line != 2+strings.Count(source, "\n") {
			t.Errorf("%s: %+v, want %q", source, wrong, want)
		}
	}
	if got := string(load(t, `object = { name = "x", error_page = "<p>" }`).Declares(1000)); got != `{"name":"x"}` {
		t.Errorf("got declarations %s, want only the name", got)
	}
}

// TestFillErrorPage checks that values are escaped and that rendering is subject to limits.
func TestFillErrorPage(t *testing.T) {
	message := []model.Field{{Name: "message", Value: "<b>" + strings.Repeat("x", 1000)}}
	page, err := FillErrorPage("<p>{{message}}{{none}}", message, testLimits())
	if err != nil || string(page) != "<p>&lt;b&gt;"+message[0].Value[3:] {
		t.Errorf("got %.100s, %v", page, err)
	}
	for _, n := range []int{2000, 20000} { // 2 MB and 20 MB
		if page, err := FillErrorPage(strings.Repeat("{{message}}", n), message, DefaultLimits()); !errs.Is(err, errs.Limit) {
			t.Errorf("got %d bytes, %v, want a limit error", len(page), err)
		}
	}
}
