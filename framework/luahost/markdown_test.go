package luahost

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/net/html"

	"github.com/dbbasic/station/sdk/errs"
)

// markdownCases omit the outer <p> element.
var markdownCases = []struct{ text, want string }{
	{"", ""},
	{"# A\n*b* ~~c~~\nd", "<h1>A</h1>\n<p><em>b</em> <del>c</del><br>\nd"},
	{"<script>a</script> <b onclick=x>", "&lt;script&gt;a&lt;/script&gt; &lt;b onclick=x&gt;"},
	{"```\"><i\n<b>\n```", "<pre><code class=\"language-&quot;&gt;&lt;i\">&lt;b&gt;\n</code></pre>\n"},
	{"|a|\n|-:|", "<table>\n<thead>\n<tr>\n<th align=\"right\">a</th>\n</tr>\n</thead>\n</table>\n"},
	{"3. a", "<ol start=\"3\">\n<li>a</li>\n</ol>\n"},
	{`[a](/b:c '"') [d](TEL:1)`, `<a href="/b:c" title="&quot;">a</a> <a href="TEL:1">d</a>`},
	{"https://a.com b@c.de", `<a href="https://a.com">https://a.com</a> <a href="mailto:b@c.de">b@c.de</a>`},
	{"[*a*](javascript:x) [b](ms-msdt:/x) [c](java&#115;cript&colon;x) [d](<java\tscript:x>)", "<em>a</em> b c d"},
	{"<javascript:x> ftp://a.com ![a](data:image/png;base64,AA)", "javascript:x ftp://a.com a"},
	{"[a]\n\n[a]: vbscript:x", "a"},
	{`[![a"](b.png)](/c)`, `<a href="/c"><img src="b.png" alt="a&quot;"></a>`},
	{"![a\n*b  \nc*](d)", `<img src="d" alt="a b c">`},
	{"![a](https://b/c) ![d](http:e)", `<a href="https://b/c">a</a> <a href="http:e">d</a>`},
	{`![](//a) ![b](&#47;&sol;c) ![d](/\/e)`, `<a href="//a">//a</a> <a href="//c">b</a> <a href="//e">d</a>`},
	{`![](/\a)![](< //a>)![](/&#9;/a)`, `<img src="/%5Ca" alt=""><img src="%20//a" alt=""><img src="/%09/a" alt="">`},
	{"[![a](//b) <http://c>](/d)", `<a href="/d">a http://c</a>`},
	{"![[a](/b) ![c](//d)](//e)", `<a href="//e">a c</a>`},
	{"[![a](//b)](x:y)", `<a href="//b">a</a>`},
}

// convertMarkdown returns a text's HTML, and checks that it is within the documented size limit.
func convertMarkdown(t *testing.T, text string) string {
	t.Helper()
	var literal strings.Builder
	for _, b := range []byte(text) {
		fmt.Fprintf(&literal, `\%d`, b)
	}
	r, err := get(t, newFake(), `return html.markdown("`+literal.String()+`")`)
	if err != nil {
		t.Fatalf("%.100q: %v", text, err)
	}
	if n := utf8.RuneCountInString(text); len(r.Body) > 16*n+256 {
		t.Errorf("%.100q: %d characters became %d bytes", text, n, len(r.Body))
	}
	return string(r.Body)
}

func TestMarkdown(t *testing.T) {
	for _, c := range markdownCases {
		got := strings.TrimSuffix(strings.TrimPrefix(convertMarkdown(t, c.text), "<p>"), "</p>\n")
		if got != c.want {
			t.Errorf("%q\n got %q\nwant %q", c.text, got, c.want)
		}
	}
}

func TestMarkdownLimits(t *testing.T) {
	rep := strings.Repeat
	for _, c := range []struct{ text, prefix string }{
		{rep("a", 32<<10), "<p>aaa"},
		{"<b>\n" + rep("+ ", 8000) + "a" + rep("\n", 16000), "<pre>&lt;b&gt;\n+ +"},
		{"[a]: x:" + rep("x", 16000) + "\n\n" + rep("[a] ", 4000), "<pre>[a]"},
		{"[a]: b '" + rep("x", 16000) + "'\n\n" + rep("[a] ", 4000), "<pre>[a]"},
		{rep("_a*", 10000), "<pre>_a*"},
		{rep("*a*\n\n", 2000), "<p><em>a"},
		{rep("a|", 4000) + "\n" + rep("-|", 4000) + rep("\na", 8000), "<p>a|a|"},
		{"[x]:/" + rep("&", 800) + "\n\n" + rep("[x] ", 250), "<pre>[x]:/&amp;"},
		{"[x]:/" + rep("😀", 1900) + "\n\n" + rep("[x] ", 4), "<pre>[x]"},
		{rep(rep(">", 30)+"\n\n", 50), "<pre>&gt;"},
		{rep("|a", 9) + "\n" + rep("|:-:", 9) + rep("\n|||||||||", 200), "<pre>|a"},
		{rep(`"`, 2000), "<p>&quot;"},
		{">>> a", "<blockquote>"},
		{rep("|a", 9) + "\n" + rep("|:-:", 9) + rep("\n"+rep("|x", 9), 200), "<table>"},
		{"[1]: https://example.com/" + rep("a", 100) + "\n" + rep("\n- See also [1].", 100), "<ul>"},
		{"<https://example.com/" + rep("茶", 200) + ">", "<p><a "},
	} {
		if got := convertMarkdown(t, c.text); !strings.HasPrefix(got, c.prefix) {
			t.Errorf("%.40q: got %.40q, want the prefix %q", c.text, got, c.prefix)
		}
	}
	_ = wantError(t, newFake(), `html.markdown(("a"):rep(32769))`, errs.Script, "longer than 32 KiB")
}

func FuzzMarkdown(f *testing.F) {
	for _, c := range markdownCases {
		f.Add(c.text)
	}
	f.Add("[x]:/" + strings.Repeat("&", 200) + "\n\n" + strings.Repeat("[x] ", 100))
	f.Add(strings.Repeat(">", 60))
	allowed := strings.Fields(`html head body p br hr h1 h2 h3 h4 h5 h6 blockquote ul ol ol.start li pre code code.class em strong del
		a a.href a.title img img.src img.alt img.title table thead tbody tr th th.align td td.align`)
	nestedLink := regexp.MustCompile(`<a ([^<]|<[^/]|</[^a])*<a `) // the parser would repair this
	f.Fuzz(func(t *testing.T, text string) {
		out := convertMarkdown(t, text[:min(len(text), 800)]) // the HTML parser refuses 512 nested elements
		root, err := html.Parse(strings.NewReader(out))
		if err != nil || nestedLink.MatchString(out) {
			t.Fatalf("invalid HTML %q: %v", out, err)
		}
		for n := range root.Descendants() {
			if n.Type != html.TextNode && (n.Type != html.ElementNode || !slices.Contains(allowed, n.Data)) {
				t.Errorf("forbidden node %q in %q", n.Data, out)
			}
			for _, a := range n.Attr {
				start := urlStart(a.Val)
				linkable := slices.Contains([]string{"", "//", "http:", "https:", "mailto:", "tel:"}, start)
				if !slices.Contains(allowed, n.Data+"."+a.Key) || a.Key == "src" && start != "" || a.Key == "href" && !linkable {
					t.Errorf("forbidden attribute %s=%q in %q", a.Key, a.Val, out)
				}
			}
		}
	})
}

// urlStart returns the scheme or the "//" with which a URL starts by the WHATWG rules, or "" if the URL stays on the page's host.
func urlStart(url string) string {
	url = strings.TrimLeftFunc(url, func(r rune) bool { return r <= ' ' })
	url = strings.NewReplacer("\t", "", "\n", "", "\r", "", `\`, "/").Replace(url)
	return strings.ToLower(regexp.MustCompile(`^(//|[a-zA-Z][a-zA-Z0-9+.-]*:)`).FindString(url))
}
