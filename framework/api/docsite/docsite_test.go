package docsite

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func sampleFiles() fstest.MapFS {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"README.md": "# Documentation\n## Building\n### Lua\n- [state](lua/state.md): Key-value data.\n" +
			"### Recipes\n- [Chat](recipes/chat/README.md): A chat.\n" +
			"## Reference\n### HTTP\n- [State API](http/state.md): Edit keys.\n",
		"lua/state.md": "# state\nA little store.\n## `state.get` & max_body\nReturns a value.\n## Expiry\nKeys have no TTL.\n## Expiry\n" +
			"[api](../http/state.md#keys) [chat](../recipes/chat/README.md) [home](../README.md) [here](#expiry) " +
			"[code](../../sdk/DESIGN.md#add) [web](https://example.com/a.md)\n\n<script>alert(1)</script>\n",
		"http/state.md": "# State API\n<!-- generated: keys -->\n\n" +
			"| Key |\n|---|\n| a little\\|pipe |\n\n<!-- end generated -->\n",
		"recipes/chat/README.md": "# Chat\n[chat.lua](chat.lua)\n\nSee [chat.lua](chat.lua) for the state.\n",
		"recipes/chat/chat.lua":  "return '<b>$1</b>'\n",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return files
}

func sampleSite(t testing.TB) *Site {
	t.Helper()
	site, err := Load(sampleFiles())
	if err != nil {
		t.Fatal(err)
	}
	return site
}

func TestLoadReportsMissingFiles(t *testing.T) {
	for name := range sampleFiles() {
		files := sampleFiles()
		delete(files, name)
		if _, err := Load(files); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("Load without %s: got %v, want an error that names the file", name, err)
		}
	}
}

func TestLoadGroupsSections(t *testing.T) {
	var got []string
	for _, section := range sampleSite(t).Sections {
		got = append(got, section.Opens+"/"+section.Title)
	}
	if want := []string{"Building/Lua", "/Recipes", "Reference/HTTP"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLookup(t *testing.T) {
	site := sampleSite(t)
	for topic, want := range map[string][]string{
		"state":                        {"lua/state", "http/state"},
		"STATE":                        {"lua/state", "http/state"},
		"http/state":                   {"http/state"},
		"../http/state.md#keys":        {"http/state"},
		"docs/recipes/chat/README.md":  {"recipes/chat"},
		"http  state":                  {"http/state"},
		"chat/":                        {"recipes/chat"},
		"tate":                         nil,
		"":                             nil,
		"../../../etc/passwd":          nil,
		"docs/recipes/chat/chat.lua#x": nil,
	} {
		var got []string
		for _, page := range site.Lookup(topic) {
			got = append(got, page.Path)
		}
		if !slices.Equal(got, want) {
			t.Errorf("Lookup(%q) = %q, want %q", topic, got, want)
		}
	}
	if got := site.Topic(site.Page("http/state")); got != "http/state" {
		t.Errorf(`Topic = %q, want "http/state", because "state" selects the Lua page`, got)
	}
}

func TestSearch(t *testing.T) {
	site := sampleSite(t)
	for query, want := range map[string][]string{
		"ttl":              {"lua/state#expiry"}, // but not "little"
		"EXPIR":            {"lua/state#expiry"},
		"expiries":         {"lua/state#expiry"},
		"state.get()":      {"lua/state#stateget--max_body"},
		`state.get("x")`:   {"lua/state#stateget--max_body"},
		"what is the ttl?": {"lua/state#expiry"},
		"little-pipe":      {"http/state"},
		"little pipe":      {"http/state"},
		"chat":             {"recipes/chat", "lua/state#expiry-1"}, // the title outranks the text
		"ttl pipe":         nil,
		"generated":        nil,
		"(*":               nil,
	} {
		var got []string
		for _, result := range site.Search(query) {
			got = append(got, strings.TrimPrefix(result.URL(), Prefix))
		}
		if !slices.Equal(got, want) {
			t.Errorf("Search(%q) = %q, want %q", query, got, want)
		}
	}
}

// TestAnchors checks that anchors are unique and ignore escapes, as on GitHub.
func TestAnchors(t *testing.T) {
	var got []string
	for _, heading := range Parse("# Header\n# Header 1\n# Header\n# a\\_b &amp; `&lt;`\n").Headings {
		got = append(got, heading.Anchor)
	}
	if want := []string{"header", "header-1", "header-2", "a_b--lt"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPageHTML(t *testing.T) {
	site := sampleSite(t)
	for path, fragments := range map[string][]string{
		"lua/state": {
			`<h2 id="stateget--max_body">`,
			`<h2 id="expiry-1">`,
			`<p>Reference</p>`,
			`<a href="/console/docs/http/state#keys">api</a>`,
			`<a href="/console/docs/recipes/chat">chat</a>`,
			`<a href="/console/docs/">home</a>`,
			`<a href="#expiry">here</a>`,
			`<a href="` + repository + `sdk/DESIGN.md#add">code</a>`,
			`<a href="https://example.com/a.md">web</a>`,
			`<a href="/console/docs/lua/state" aria-current="page">`,
			`<a href="/console/docs/recipes/chat" rel="next">`,
		},
		"recipes/chat": {"<code class=\"language-lua\">return '&lt;b&gt;$1&lt;/b&gt;'\n</code>"},
		"http/state":   {"<td>a little|pipe</td>"},
	} {
		html, err := site.PageHTML(site.Page(path))
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range fragments {
			if !strings.Contains(string(html), want) {
				t.Errorf("%s lacks %s:\n%s", path, want, html)
			}
		}
		if strings.Contains(string(html), "alert(1)") {
			t.Errorf("%s contains raw HTML from the Markdown", path)
		}
	}
}

// FuzzSearch checks that no query causes a panic or injects markup into the results page.
func FuzzSearch(f *testing.F) {
	site := sampleSite(f)
	for _, query := range []string{"state", `"><blink>state`, "İstate \xff ẞ", strings.Repeat("a ", 1000)} {
		f.Add(query)
	}
	f.Fuzz(func(t *testing.T, query string) {
		site.Lookup(query)
		html, err := site.SearchHTML(query)
		if err != nil || strings.Contains(string(html), "<blink") {
			t.Errorf("SearchHTML(%q) = %s, %v", query, html, err)
		}
	})
}
