package workspacetest

import (
	"fmt"

	"github.com/dbbasic/station/framework/code/sources"
)

// Returns builds a script whose GET returns text.
func Returns(text string) string { return fmt.Sprintf("function GET() return %q end", text) }

// Broken is a script with a syntax error in line 2.
const Broken = "local x = 1\nfunction GET( end"

// Shows returns a script whose GET returns text followed by an embedded file.
func Shows(text, file string) string {
	return `local page = embed "` + file + `" function GET() return "` + text + ` " .. page end`
}

// Exports builds a module that exports a single function. The function returns its own name.
func Exports(name string) string {
	return fmt.Sprintf("return { %s = function() return %q end }", name, name)
}

// Calls builds a script that calls a function in module m. The script loads even if the function does not exist.
func Calls(name string) string {
	return "local m = require 'm'\nfunction GET() return m." + name + "() end"
}

// CallsAny is a script that works with any module built by the exports helper.
const CallsAny = "local _, f = next((require 'm'))\nfunction GET() return f() end"

// WithHost returns the script of a public object. names is the Lua value of object.host.
func WithHost(names, text string) string {
	return "object.access = 'public'\nobject.host = " + names + "\n" + Returns(text)
}

// ChangeSet builds a ChangeSet. The files argument alternates between paths and contents.
func ChangeSet(files ...string) (set sources.ChangeSet) {
	for i := 0; i < len(files); i += 2 {
		set.Files = append(set.Files, sources.File{Path: files[i], Source: []byte(files[i+1])})
	}
	return set
}
