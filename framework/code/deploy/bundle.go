package deploy

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Limits on the files in a Request.
const (
	MaxFiles = 5000     // number of files
	MaxSize  = 16 << 20 // total size in bytes
	maxPath  = 512      // bytes in a path
)

func badBundle(format string, args ...any) error {
	return errs.New(errs.Invalid, "bad_release", format, args...)
}

// parseBundle converts a project's files to sources, sorted by path. It combines each script with the files that the script embeds from its
// own folder. A missing embedded file is not reported here; instead, the script fails to load later. Errors: errs.TooLarge, errs.Invalid.
func parseBundle(files map[string]string) ([]sources.File, error) {
	names := slices.Sorted(maps.Keys(files))
	if err := checkBundle(names, files); err != nil {
		return nil, err
	}
	var all []sources.File
	embedded := map[string]bool{}
	owners := map[id.Object]string{}
	size := 0
	for _, name := range names {
		object, _, _ := scriptpath.Name(name) // the second loop reports an invalid name
		if !scriptpath.IsPathOf(name, object) && !scriptpath.IsModule(name) {
			continue
		}
		if other, taken := owners[object]; taken {
			return nil, badBundle("%v.", scriptpath.Twice{Object: object, Path: name, Other: other})
		}
		owners[object] = name
		source := []byte(files[name])
		if path.Ext(name) == ".lua" {
			source = compile.Join(source, ownFiles(name, files, embedded))
		}
		size += len(source)
		if size > 2*MaxSize { // several scripts can embed the same file
			return nil, tooLarge()
		}
		all = append(all, sources.File{Path: name, Source: source})
	}
	for _, name := range names {
		object, _, err := scriptpath.Name(name)
		switch {
		case owners[object] == name || embedded[name]:
		case path.Ext(name) == ".lua" && err != nil:
			return nil, badBundle("%s is not a valid name for a script: %s", name, errs.From(err).Text())
		default:
			return nil, badBundle("%s is not a script, a module or a file embedded by a script. Remove it from the release.", name)
		}
	}
	return all, nil
}

// checkBundle checks that the files are within the limits and could coexist in a scripts folder. names lists their paths in sorted order.
func checkBundle(names []string, files map[string]string) error {
	if len(names) == 0 {
		return badBundle("The release has no files. Deploy a scripts folder that contains at least one script.")
	}
	if len(names) > MaxFiles {
		return errs.New(errs.TooLarge, "", "The release has %d files, but the limit is %d.", len(names), MaxFiles)
	}
	size := 0
	for _, name := range names {
		if !isPath(name) {
			return badBundle("%q is not a valid path. Paths are relative to the scripts folder and use / as the separator.",
				textutil.Clip(name, 64))
		}
		for folder := path.Dir(name); folder != "."; folder = path.Dir(folder) {
			if _, isFile := files[folder]; isFile {
				return badBundle("%s is both a file and a folder. Rename one of them.", folder)
			}
		}
		switch text := files[name]; {
		case text == "":
			return badBundle("%s is empty. Add content to the file, or delete it.", name)
		case !utf8.ValidString(text):
			return badBundle("%s is not valid UTF-8. Convert the file to UTF-8.", name)
		case len(text) > compile.MaxSource:
			return errs.New(errs.TooLarge, "", "%s exceeds the file size limit of %s.", name, textutil.Size(compile.MaxSource))
		}
		size += len(files[name])
	}
	if size > MaxSize {
		return tooLarge()
	}
	return nil
}

func tooLarge() error {
	return errs.New(errs.TooLarge, "", "The release exceeds the limit of %s. Deploy large files as static files instead of embedding them.",
		textutil.Size(MaxSize))
}

func isPath(name string) bool {
	return len(name) <= maxPath && name != "." && fs.ValidPath(name) &&
		!strings.ContainsFunc(name, func(r rune) bool { return r == '\\' || unicode.IsControl(r) })
}

// ownFiles returns the files that a script embeds from its own folder, and adds their paths to used.
func ownFiles(script string, files map[string]string, used map[string]bool) (texts []compile.File) {
	names, _ := compile.Embeds(script, []byte(files[script]))
	seen := map[string]bool{}
	size := 0
	for _, name := range names {
		if seen[name] {
			continue
		}
		seen[name] = true
		file := path.Join(compile.FolderOf(script), name)
		text, found := files[file]
		used[file] = true
		size += len(text)
		switch {
		case !found:
			texts = append(texts, compile.File{Name: name, Problem: compile.NoFile(file)})
		case size > compile.MaxTexts:
			problem := fmt.Sprintf("%s puts the embedded files over their total limit of %s", file, textutil.Size(compile.MaxTexts))
			texts = append(texts, compile.File{Name: name, Problem: problem})
		default:
			texts = append(texts, compile.File{Name: name, Text: []byte(text)})
		}
	}
	return texts
}

// filesOf is the inverse of parseBundle for one source: it returns the script and its embedded files by path. The result is empty
// for a nil source.
func filesOf(name string, source []byte) map[string]string {
	if source == nil {
		return nil
	}
	if path.Ext(name) != ".lua" {
		return map[string]string{name: string(source)}
	}
	script, texts := compile.Split(source)
	files := map[string]string{name: string(script)}
	for _, t := range texts {
		if t.Problem == "" {
			files[path.Join(compile.FolderOf(name), t.Name)] = string(t.Text)
		}
	}
	return files
}

// differing returns the sorted paths of the files that differ between a and b or exist in only one of the two.
func differing(a, b map[string]string) (names []string) {
	for name, text := range a {
		if b[name] != text {
			names = append(names, name)
		}
	}
	for name := range b {
		if _, inA := a[name]; !inA {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
