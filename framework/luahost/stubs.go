package luahost

import (
	"fmt"
	"io/fs"
	"path"
	"strings"
)

// ModuleStubs returns definition files for the bundled modules, by path. Each file is the module's source, under a first line that starts
// with StubHead and tells editors the name to require.
func ModuleStubs() (map[string][]byte, error) {
	files, err := fs.Glob(bundledFiles, "station/*.lua")
	if err != nil {
		return nil, err
	}
	stubs := map[string][]byte{}
	for _, file := range files {
		source, err := bundledFiles.ReadFile(file)
		if err != nil {
			return nil, err
		}
		stubs[file] = fmt.Appendf(nil, "%s.%s\n%s", StubHead, strings.TrimSuffix(path.Base(file), ".lua"), source)
	}
	return stubs, nil
}
