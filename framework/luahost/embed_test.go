package luahost

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/sdk/errs"
)

// compileWithFiles compiles and links shop.lua. The own map holds the script's embedded files, and the
// modules map holds the available modules. Both maps are keyed by name.
func compileWithFiles(script string, own, modules map[string]string) (*Program, error) {
	var files []compile.File
	for name, text := range own {
		files = append(files, compile.File{Name: name, Text: []byte(text)})
	}
	all := Modules{}
	for name, text := range modules {
		all[name] = CompileModule(name, []byte(text))
	}
	p, err := CompileFile("shop.lua", compile.Join([]byte(script), files))
	if err == nil {
		p, _, err = p.Link(all)
	}
	return p, err
}

func TestEmbed(t *testing.T) {
	own := map[string]string{"page.html": "<h1>Shop</h1>", "js/App é.js": "let a"}
	modules := map[string]string{
		"site.css": "body {}", "login": "return embed 'page.html' .. embed 'lib/site.css'", "login/page.html": "<h1>Login</h1>",
	}
	for _, c := range []struct{ script, want string }{
		{"local page = embed 'page.html' function GET() return page end", "<h1>Shop</h1>"},
		{"function GET() return embed('page.html') .. embed [[js/App é.js]] end", "<h1>Shop</h1>let a"},
		{"function GET() return embed 'lib/site.css' end", "body {}"},
		{"local login = require 'login' function GET() return login .. embed 'page.html' end", "<h1>Login</h1>body {}<h1>Shop</h1>"},
		{"local function embed(n) return n .. n end function GET() return embed 'x' end", "xx"},
		{"function embed(n) return n .. n end function GET() return embed 'x' end", "xx"},
		{"function GET() return select(2, pcall(_G.embed, 'page.html2')) end", "file 'page.html2' is not embedded; call `embed` directly"},
	} {
		p, err := compileWithFiles(c.script, own, modules)
		if err != nil {
			t.Errorf("%s: %v", c.script, err)
			continue
		}
		vm, err := p.NewVM(testLimits(), nil)
		if err != nil {
			t.Errorf("%s: %v", c.script, err)
			continue
		}
		for range 2 { // the second call uses a warm VM
			r, err := vm.Call(context.Background(), newFake(), request("GET"))
			if err != nil || !strings.Contains(string(r.Body), c.want) {
				t.Errorf("%s: got %s, %v; want %s", c.script, r.Body, err, c.want)
			}
		}
		vm.Close()
	}
}

// TestEmbedErrors checks that an invalid embed is reported with its line number when the script is saved.
func TestEmbedErrors(t *testing.T) {
	for script, want := range map[string]string{
		"embed 'page.html'":         "shop.lua:2: there is no file shop/page.html in the scripts folder",
		"embed 'lib/site.css'":      "shop.lua:2: there is no file lib/site.css in the scripts folder",
		"local e = embed":           "shop.lua:2: `embed` must be called with a file name in quotes; it cannot be used as a value",
		"embed(name)":               "shop.lua:2: `embed` must be called with a file name in quotes; it cannot be used as a value",
		"embed '../shop.lua'":       "shop.lua:2: `embed`: '../shop.lua' is not a valid file name",
		"embed '/etc/passwd'":       "'/etc/passwd' is not a valid file name",
		"embed 'a/../b'":            "'a/../b' is not a valid file name",
		"embed ''":                  "'' is not a valid file name",
		`embed 'a\\b.txt'`:          "is not a valid file name",
		"embed '.env'":              "'.env' is a hidden file",
		"embed 'a/.git/x'":          "'a/.git/x' is a hidden file",
		"embed 'node_modules/a.js'": "'node_modules/a.js' is in node_modules, which the station ignores: copy the file to another folder",
		"embed 'cart.lua'":          "'cart.lua' is a script: load it with `require`",
		"embed 'lib/Logo.svg'": "the path 'lib/Logo.svg' is in lib, so it can contain only a-z, 0-9, '_', '-' and '.': " +
			"rename the file",
		"embed 'lib/readme'":    "a file in lib must have an extension",
		"embed 'lib/large.txt'": "lib/large.txt is too large to embed: the limit is 256 KiB; put images and other static files",
		"embed 'lib/logo.png'":  "lib/logo.png is not UTF-8 text; put images and other static files in files/ID/",
		"embed 'lib/latin.txt'": "lib/latin.txt is not valid UTF-8: line 2 contains the byte 0xe9",
		"local m = require 'm'": "lib/m.lua:1: there is no file lib/m/x.txt in the scripts folder",

		"embed 'other.css' print(missing": "",
	} {
		_, err := compileWithFiles("\n"+script, nil, map[string]string{
			"large.txt": strings.Repeat("x", MaxSource+1), "latin.txt": "a\n\xe9", "m": "embed 'x.txt'", "logo.png": "\x89PNG\x00",
		})
		if !errs.Is(err, errs.Source) || !strings.Contains(errs.From(err).Text(), want) {
			t.Errorf("%s: got %v; want %s", script, err, want)
		}
	}
}

// TestJoin checks that Split reverses Join, even for a script that appears to contain embedded files.
func TestJoin(t *testing.T) {
	for i, script := range []string{
		"", "return 1", "return 1\n", "x\n--embedded []", "x\n--embedded [{\"name\":\"a\",\"size\":1}]", "--embedded []",
		"x\n--embedded ?", "x\n--embedded []\n",
	} {
		for _, files := range [][]compile.File{
			nil,
			{{Name: "a.html", Text: []byte("<p>\n")}},
			{{Name: "a", Text: []byte("\n--embedded []")}, {Name: "b", Text: []byte{}}, {Name: "ü\"\n", Problem: "gone", Text: []byte{}}},
		} {
			t.Run(fmt.Sprint(i, len(files)), func(t *testing.T) {
				source := compile.Join([]byte(script), files)
				got, texts := compile.Split(source)
				if string(got) != script || len(texts) != len(files) {
					t.Fatalf("Split(%q) = %q and %d files", source, got, len(texts))
				}
				for i, f := range files {
					if texts[i].Name != f.Name || texts[i].Problem != f.Problem || !bytes.Equal(texts[i].Text, f.Text) {
						t.Errorf("got %+v, want %+v", texts[i], f)
					}
				}
				if len(files) == 0 && !strings.Contains(script, "--embedded") && string(source) != script {
					t.Errorf("a script without embedded files is stored as %q", source)
				}
			})
		}
	}
}

// FuzzJoin checks that Split reverses Join for any input, and that the parts of an arbitrary source survive a round trip.
func FuzzJoin(f *testing.F) {
	f.Add("return 1", "page.html", "<p>", "\n--embedded []")
	f.Add("return 1\n--embedded a\n12\n--embedded [{\"name\":\"a\",\"size\":2}]", "a", "\n--embedded a\n", "")
	f.Fuzz(func(t *testing.T, script, name, one, two string) {
		same := func(a, b compile.File) bool { return a.Name == b.Name && bytes.Equal(a.Text, b.Text) }
		for _, source := range []string{script, script + one + two} {
			had, texts := compile.Split([]byte(source))
			if again, now := compile.Split(compile.Join(had, texts)); !bytes.Equal(had, again) || !slices.EqualFunc(texts, now, same) {
				t.Errorf("Split(%q) = %q, %+v; after a round trip, got %q, %+v", source, had, texts, again, now)
			}
		}
		if !utf8.ValidString(name) { // not a valid name for an embedded file
			return
		}
		texts := []compile.File{{Name: name, Text: []byte(one)}, {Name: "b", Text: []byte(two)}}
		if got, now := compile.Split(compile.Join([]byte(script), texts)); string(got) != script || !slices.EqualFunc(texts, now, same) {
			t.Errorf("Split(Join(%q, %+v)) = %q, %+v", script, texts, got, now)
		}
	})
}

// TestEmbedsAfterBOM checks that Embeds skips the byte order mark that Windows editors add.
func TestEmbedsAfterBOM(t *testing.T) {
	own, shared := Embeds([]byte("\ufeffreturn embed 'page.html', embed 'lib/site.css'"))
	if !slices.Equal(own, []string{"page.html"}) || !slices.Equal(shared, []string{"lib/site.css"}) {
		t.Errorf("the script embeds %q and %q", own, shared)
	}
}

// TestEmbeddedMemory checks that all VMs share one copy of an embedded file, and that each VM counts the file's size only once.
func TestEmbeddedMemory(t *testing.T) {
	text := strings.Repeat("x", 200<<10)
	const script = "a = embed 'a.txt' b = { embed 'a.txt', embed 'a.txt' } function GET() return #a + #embed 'a.txt' end"
	p, err := compileWithFiles(script, map[string]string{"a.txt": text}, nil)
	if err != nil {
		t.Fatal(err)
	}
	limits := testLimits()
	limits.Memory = 2 * len(text)
	var first *byte
	for range 3 {
		vm, err := p.NewVM(limits, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer vm.Close()
		for range 20 {
			if _, err := vm.Call(context.Background(), newFake(), request("GET")); err != nil {
				t.Fatal(err)
			}
		}
		at := unsafe.StringData(string(vm.Globals.RawGetString("a").(lua.LString)))
		if first == nil {
			first = at
		}
		if at != first {
			t.Error("a VM has its own copy of the embedded file")
		}
	}
}
