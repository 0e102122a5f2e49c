package compile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"unicode"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/sdk/id"
)

// `embed "page.html"` gives the text of a file. There are two kinds:
//
// A script's own texts lie in the folder that has its name: shop/page.html for shop.lua. They are a part of its source:
// Join puts them behind the script, and the result is what a version holds. So a script and its pages are saved, rolled
// back, copied and exported together, whatever else happens.
//
// What lies below lib/ belongs to all scripts. Each such text is a module, whose name has a dot.

// File is a text that a script embeds from its own folder.
type File struct {
	Name    string `json:"name"` // its path below that folder
	Size    int    `json:"size"`
	Problem string `json:"problem,omitempty"` // why there is no text
	Text    []byte `json:"-"`
}

// MaxTexts is the most bytes that the texts have together that a script embeds from its own folder.
const MaxTexts = 1 << 20

// mark begins the line before each text, which has its name, and the last line, which lists all.
const mark = "\n--embedded "

// Join gives a source that consists of a script and its own texts.
func Join(script []byte, texts []File) []byte {
	if _, list := cutTrailer(script); len(texts) == 0 && list == nil {
		return script
	}
	b := bytes.Clone(script)
	for i, t := range texts {
		texts[i].Size = len(t.Text)
		b = append(append(b, t.head()...), t.Text...)
	}
	list, _ := json.Marshal(append([]File{}, texts...)) // strings and numbers have no error
	return append(append(b, mark...), list...)
}

func (f *File) head() string { return mark + f.Name + "\n" }

// Split gives the script of a source, and its own texts.
func Split(source []byte) (script []byte, texts []File) {
	rest, list := cutTrailer(source)
	if list == nil || json.Unmarshal(list, &texts) != nil {
		return source, nil
	}
	for i := len(texts) - 1; i >= 0; i-- {
		t := &texts[i]
		at := len(rest) - t.Size
		if t.Size < 0 || at < 0 {
			return source, nil
		}
		before, ok := bytes.CutSuffix(rest[:at], []byte(t.head()))
		if !ok {
			return source, nil
		}
		t.Text, rest = rest[at:], before
	}
	return rest[:len(rest):len(rest)], texts
}

func cutTrailer(source []byte) (rest, list []byte) {
	i := bytes.LastIndexByte(source, '\n')
	if i < 0 || !bytes.HasPrefix(source[i:], []byte(mark)) {
		return source, nil
	}
	return source[:i], source[i+len(mark):]
}

// Embeds gives the files that a script embeds: names of its own texts, and paths of others, which begin with lib/.
func Embeds(file string, script []byte) (own, shared []string) {
	if !bytes.Contains(script, []byte("embed")) {
		return nil, nil
	}
	defer func() { _ = recover() }() // Script says what is wrong with it
	stmts, err := parseScript(file, script)
	if err != nil {
		return nil, nil
	}
	c, _, _ := check(&stmts, file)
	for _, u := range c.own {
		own = append(own, u.Name)
	}
	for _, u := range c.requires {
		if IsText(u.Name) {
			shared = append(shared, ModulePath(u.Name))
		}
	}
	return own, shared
}

// FolderOf gives the folder of a script's own texts.
func FolderOf(file string) string { return strings.TrimSuffix(file, ".lua") }

// NoFile says that a text is missing.
func NoFile(path string) string { return "there is no file " + path + " in the scripts folder" }

// CheckText says why a text cannot be embedded; empty if it can.
func CheckText(path string, text []byte) string {
	if len(text) > MaxSource {
		return fmt.Sprintf("%s is too large to embed: at most %d bytes are allowed", path, MaxSource)
	}
	if at := luavalue.InvalidUTF8(string(text)); at >= 0 {
		return fmt.Sprintf("%s is no text in UTF-8: line %d has the byte %#x", path, 1+bytes.Count(text[:at], []byte("\n")), text[at])
	}
	return ""
}

// embedCall is the name in a call of `embed`.
type embedCall struct {
	name *ast.StringExpr
	line int
}

// resolve puts the names in place of those in the source by which `embed` finds the texts: a module may name other files
// than the script by the same words.
func (c *checker) resolve(file string) (line int, message string) {
	for _, e := range c.embeds {
		name, err := textName(file, e.name.Value)
		if err != nil {
			return e.line, "`embed`: " + err.Error()
		}
		e.name.Value = name
		if module, shared := strings.CutPrefix(name, "lib/"); shared {
			c.requires = append(c.requires, Use{module, e.line})
		} else {
			c.own = append(c.own, Use{name, e.line})
		}
	}
	return 0, ""
}

// texts gives those that the script embeds from its own folder.
func (c *checker) texts(file string, all []File) (map[string]lua.LValue, error) {
	var own map[string]lua.LValue
	for _, u := range c.own {
		i := slices.IndexFunc(all, func(t File) bool { return t.Name == u.Name })
		path := FolderOf(file) + "/" + u.Name
		wrong := NoFile(path)
		if i >= 0 {
			wrong = cmp.Or(all[i].Problem, CheckText(path, all[i].Text))
		}
		if wrong != "" {
			return nil, Error(file, u.Line, wrong)
		}
		if own == nil {
			own = map[string]lua.LValue{}
		}
		if own[u.Name] == nil {
			own[u.Name] = lua.LString(all[i].Text)
		}
	}
	return own, nil
}

// textName gives the path of a text that begins with lib/, or the name of one of the script's own.
func textName(file, name string) (string, error) {
	shown := textutil.Clip(name, 64)
	switch {
	case !fs.ValidPath(name) || name == "." || strings.ContainsFunc(name, func(r rune) bool { return r == '\\' || unicode.IsControl(r) }):
		return "", fmt.Errorf("'%s' is no name of a file: write it as in \"page.html\" or \"lib/site.css\"", shown)
	case strings.HasPrefix(name, ".") || strings.Contains(name, "/."):
		return "", fmt.Errorf("'%s' is a hidden file", shown)
	case strings.Contains("/"+name+"/", "/node_modules/"):
		return "", fmt.Errorf("'%s' lies in node_modules, which the station passes over: copy the file", shown)
	case path.Ext(name) == ".lua":
		return "", fmt.Errorf("'%s' is a script: `require` gives what a module returns", shown)
	}
	if strings.HasPrefix(file, "lib/") && !strings.HasPrefix(name, "lib/") {
		name = FolderOf(file) + "/" + name
	}
	module, shared := strings.CutPrefix(name, "lib/")
	if !shared {
		return name, nil
	}
	if _, err := id.ParseObject(string(ModuleID(module))); err != nil {
		return "", fmt.Errorf("the path '%s' must consist of a-z, 0-9, '_', '-' and '.', since it lies in lib: rename the file", shown)
	}
	if !IsText(module) {
		return "", errors.New("the name of a file in lib needs an ending, as in \"lib/site.css\"")
	}
	return name, nil
}

// IsText reports whether a module is a text that `embed` gives.
func IsText(module string) bool { return strings.Contains(module, ".") }

// ModulePath gives the path of a module below the scripts folder.
func ModulePath(name string) string {
	if IsText(name) {
		return "lib/" + name
	}
	return "lib/" + name + ".lua"
}
