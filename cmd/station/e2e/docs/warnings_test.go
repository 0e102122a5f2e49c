//go:build slow || external || browser || soak

package docs_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/code/workspace/offline"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/scripts"
)

var (
	namedScript = regexp.MustCompile(`^-- scripts/(\S+\.lua)`)
	assertion   = regexp.MustCompile(`(?m)^(.*) --> (.*)$`)
)

// TestExamplesHaveNoWarnings runs "station check" on the Lua code in the README and on every documentation page, including the recipes.
func TestExamplesHaveNoWarnings(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join(stationtest.Root, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	pages := map[string]string{"README.md": string(readme)}
	for _, page := range stationtest.Pages(t, "docs") {
		pages["docs/"+page.File] = page.Markdown
	}
	delete(pages, "docs/how-to/checking.md") // its example shows warnings
	for name, markdown := range pages {
		if strings.Contains(markdown, "```lua") {
			t.Run(name, func(t *testing.T) { expectNoWarnings(t, stationtest.ParseCodeBlocks(markdown)) })
		}
	}
}

func expectNoWarnings(t *testing.T, blocks []stationtest.CodeBlock) {
	folder := t.TempDir()
	lib, err := fs.Sub(scripts.Files, "lib")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(folder, "lib"), lib); err != nil {
		t.Fatal(err)
	}
	script := ""
	for i, b := range blocks {
		if b.Language != "lua" {
			stationtest.WriteBlock(t, folder, b)
			continue
		}
		name, text := "block_"+strconv.Itoa(i)+".lua", assertion.ReplaceAllStringFunc(b.Text, asStatement)
		if m := namedScript.FindStringSubmatch(b.Text); m != nil {
			name = m[1]
		} else if text != b.Text { // a snippet
			text = "function GET() " + text + "\nend"
		} else { // continues the page's script
			script += text
			name, text = "page.lua", script
		}
		file := filepath.Join(folder, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	problems, _, err := offline.Scripts{Folder: folder, Script: luahost.DefaultLimits()}.Check(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		if p.Warning { // some examples load only with their secrets; TestDocs runs them
			t.Error(p)
		}
	}
}

// asStatement converts a documentation line of the form "EXPRESSION --> VALUE" to a Lua statement. It drops an expression that demonstrates
// an error.
func asStatement(line string) string {
	m := assertion.FindStringSubmatch(line)
	if strings.HasPrefix(m[2], "error: ") {
		return ""
	}
	return "print(" + m[1] + ")"
}
