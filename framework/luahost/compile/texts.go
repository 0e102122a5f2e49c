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

// `embed "page.html"` returns the contents of a file. There are two kinds of embedded files.
//
// A script's own files are in a folder named after the script: shop/page.html for shop.lua. These files are part of the
// script's source: Join appends them to the script, and the result is stored as a version. A script and its pages are
// therefore always saved, rolled back, replicated and exported together.
//
// Files in lib/ are shared by all scripts. Each such file is stored as a module whose name contains a dot.

// File is a text file that a script embeds from its own folder.
type File struct {
	Name    string `json:"name"` // path relative to that folder
	Size    int    `json:"size"`
	Problem string `json:"problem,omitempty"` // why Text is missing
	Text    []byte `json:"-"`
}

// MaxTexts is the maximum total size in bytes of the files that a script embeds from its own folder.
const MaxTexts = 1 << 20

// mark is the prefix of each embedded file's header line, and of the trailer line that lists all files.
const mark = "\n--embedded "

// Join combines a script and its own files into one source.
func Join(script []byte, texts []File) []byte {
	if _, list := cutTrailer(script); len(texts) == 0 && list == nil {
		return script
	}
	b := bytes.Clone(script)
	for i, t := range texts {
		texts[i].Size = len(t.Text)
		b = append(append(b, t.head()...), t.Text...)
	}
	list, _ := json.Marshal(append([]File{}, texts...)) // cannot fail for strings and numbers
	return append(append(b, mark...), list...)
}

func (f *File) head() string { return mark + f.Name + "\n" }

// Split is the inverse of Join: it separates a source into the script and its embedded files.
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

// Embeds returns the names of the script's own embedded files, and the paths of the shared files, which start with lib/.
func Embeds(file string, script []byte) (own, shared []string) {
	if !bytes.Contains(script, []byte("embed")) {
		return nil, nil
	}
	defer func() { _ = recover() }() // the Script function reports the error later
	stmts, err := Parse(file, script)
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

// FolderOf returns the folder that holds a script's own files.
func FolderOf(file string) string { return strings.TrimSuffix(file, ".lua") }

// Collect returns the files that a script embeds from its own folder, without duplicates. read receives each name and its path in the
// scripts folder, and returns the content or the reason why there is none. A file that cannot be used has Problem set instead of Text.
func Collect(script string, names []string, read func(name, path string) (text []byte, problem string)) (files []File) {
	size := 0
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			continue
		}
		path := FolderOf(script) + "/" + name
		text, problem := read(name, path)
		size += len(text)
		switch {
		case problem != "":
		case len(text) == 0:
			problem = EmptyFile(path)
		case size > MaxTexts:
			problem = fmt.Sprintf(
				"adding %s would put the embedded files over their total limit of %d MiB; serve large files with files.response",
				path, MaxTexts>>20)
		}
		if problem != "" {
			text = nil
		}
		files = append(files, File{Name: name, Text: text, Problem: problem})
	}
	return files
}

// EmptyFile returns the error message for an empty file.
func EmptyFile(path string) string { return path + " is empty" }

// NoFile returns the error message for a missing file.
func NoFile(path string) string { return "there is no file " + path + " in the scripts folder" }

// staticAdvice ends the error for a file that is probably an image, a font or a download.
const staticAdvice = `; put images and other static files in files/ID/ (see "station docs files#serving-files")`

// CheckText returns the reason why text cannot be embedded, or "" if the text is acceptable.
func CheckText(path string, text []byte) string {
	if len(text) > MaxSource {
		return fmt.Sprintf("%s is too large to embed: the limit is %s", path, textutil.Size(MaxSource)) + staticAdvice
	}
	at := luavalue.InvalidUTF8(string(text))
	switch {
	case at < 0:
		return ""
	case bytes.IndexByte(text, 0) >= 0:
		return path + " is not UTF-8 text" + staticAdvice
	}
	return fmt.Sprintf("%s is not valid UTF-8: line %d contains the byte %#x", path, 1+bytes.Count(text[:at], []byte("\n")), text[at])
}

// embedCall holds the argument and line number of an `embed` call.
type embedCall struct {
	name *ast.StringExpr
	line int
}

// resolve replaces each `embed` argument with the key under which the file is found at run time. The same argument can
// refer to one file in a module and to a different file in the script.
func (c *checker) resolve(file string) (line int, message string) {
	for _, e := range c.embeds {
		name, err := TextName(file, e.name.Value)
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

// texts returns the contents of the files that the script embeds from its own folder, by name.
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

// TextName validates an `embed` argument. It returns a path that starts with lib/, or the name of one of the script's
// own files.
func TextName(file, name string) (string, error) {
	shown := textutil.Clip(name, 64)
	switch {
	case !fs.ValidPath(name) || name == "." || strings.ContainsFunc(name, func(r rune) bool { return r == '\\' || unicode.IsControl(r) }):
		return "", fmt.Errorf("'%s' is not a valid file name: use a name such as \"page.html\" or \"lib/site.css\"", shown)
	case strings.HasPrefix(name, ".") || strings.Contains(name, "/."):
		return "", fmt.Errorf("'%s' is a hidden file", shown)
	case strings.Contains("/"+name+"/", "/node_modules/"):
		return "", fmt.Errorf("'%s' is in node_modules, which the station ignores: copy the file to another folder", shown)
	case path.Ext(name) == ".lua":
		return "", fmt.Errorf("'%s' is a script: load it with `require`", shown)
	}
	if strings.HasPrefix(file, "lib/") && !strings.HasPrefix(name, "lib/") {
		name = FolderOf(file) + "/" + name
	}
	module, shared := strings.CutPrefix(name, "lib/")
	if !shared {
		return name, nil
	}
	if object, err := id.ParseObject(string(ModuleID(module))); err != nil || object.IsInstance() {
		return "", fmt.Errorf("the path '%s' is in lib, so it can contain only a-z, 0-9, '_', '-' and '.': rename the file", shown)
	}
	if !IsText(module) {
		return "", errors.New("a file in lib must have an extension, as in \"lib/site.css\"")
	}
	return name, nil
}

// IsText reports whether a module is a text file for `embed`.
func IsText(module string) bool { return strings.Contains(module, ".") }

// IsBundled reports whether a module name is reserved for the modules that ship in the binary.
func IsBundled(module string) bool { return strings.HasPrefix(module, "station/") }

// ModulePath returns the path of a module relative to the scripts folder.
func ModulePath(name string) string {
	if IsText(name) {
		return "lib/" + name
	}
	return "lib/" + name + ".lua"
}
