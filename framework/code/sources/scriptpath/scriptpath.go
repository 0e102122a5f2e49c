// Package scriptpath maps the paths of scripts and modules to object IDs. Paths are slash-separated and relative to the scripts folder.
package scriptpath

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/sdk/id"
)

// Name maps a path in the scripts folder to an object ID: the path without .lua, with each "/" replaced by "_". For a
// file in lib/, Name also returns the module name. The module name of an embedded file includes its extension. The name of a Lua
// module keeps its capital letters, but the ID is in lowercase.
func Name(name string) (object id.Object, module string, err error) {
	bare := strings.TrimSuffix(name, ".lua")
	if module, _ = strings.CutPrefix(bare, "lib/"); module == bare {
		module = ""
	}
	flat := strings.ReplaceAll(bare, "/", "_")
	if module != "" {
		flat = string(compile.ModuleID(module))
	}
	object, err = id.ParseObject(flat)
	if object.IsInstance() {
		return "", module, errors.New("a file name cannot contain a colon, which is reserved for the IDs of instances")
	}
	if reserved.Is(object) {
		object, err = "", reserved.Check(object)
	}
	if strings.Contains(module, ".") && bare != name {
		err = errors.New("a module name cannot contain a dot, because require treats dots as folder separators")
	}
	if module == "" && strings.HasPrefix(bare, "lib_") {
		err = errors.New("IDs that start with lib_ are reserved for the modules in lib/")
	}
	return object, module, err
}

// IsPathOf reports whether name is a valid script path for the object.
func IsPathOf(name string, object id.Object) bool {
	named, module, err := Name(name)
	return err == nil && named == object && module == "" && fs.ValidPath(name) && IsScript(name)
}

// IsModule reports whether name is a valid path for a module or a shared embedded file.
func IsModule(name string) bool {
	_, module, err := Name(name)
	return err == nil && module != "" && fs.ValidPath(name) && (IsScript(name) || IsShared(name))
}

// IsScript reports whether name ends in .lua and is neither hidden nor in a hidden folder.
func IsScript(name string) bool {
	return path.Ext(name) == ".lua" && !IsHidden(name)
}

// IsHidden reports whether a path and everything below it should be ignored. Ignored paths include node_modules, where
// frontend tools keep thousands of files.
func IsHidden(name string) bool {
	return strings.HasPrefix(name, ".") || strings.Contains(name, "/.") || strings.Contains("/"+name+"/", "/node_modules/")
}

// Twice is the error for a script that is skipped because another script has the same ID.
type Twice struct {
	Object      id.Object
	Path, Other string
}

// Error names both files and suggests a fix.
func (t Twice) Error() string {
	return fmt.Sprintf("%s and %s both map to the object %q; rename one of them", t.Other, t.Path, t.Object)
}

// IsShared reports whether name is a valid path for a shared embedded file in lib/.
func IsShared(name string) bool {
	module, shared := strings.CutPrefix(name, "lib/")
	return shared && compile.IsText(module) && path.Ext(name) != ".lua" && !IsHidden(name)
}
