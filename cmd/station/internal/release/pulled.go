package release

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// pulledFile is the file in a project that records the hashes of the files that Pull fetched. It has one line per file, so that git
// can merge it.
const pulledFile = ".station-pulled"

const pulledHeader = `# Written by "station pull". Commit this file, so that "station deploy" knows which changes you have fetched.` + "\n"

var pulledLine = regexp.MustCompile(`^(?:(deployed|changed) ([0-9a-f]{64})|removed) (.+)$`)

// pulled is the content of pulledFile, by path.
type pulled map[string]pulledVersion

// pulledVersion is the version of a file that Pull fetched.
type pulledVersion struct {
	hash    string // empty if the file was removed from the station
	changed bool   // the file had changed on the station since the last deployment
}

// changes returns the hashes of the station's changes that the user has fetched, which are no longer conflicts. It omits the versions
// that were simply deployed, because a later rollback to one of them is a change that the user has not seen.
func (p pulled) changes() map[string]string {
	hashes := map[string]string{}
	for name, version := range p {
		if version.changed {
			hashes[name] = version.hash
		}
	}
	return hashes
}

func (p pulled) format() []byte {
	b := bytes.NewBufferString(pulledHeader)
	for _, name := range slices.Sorted(maps.Keys(p)) {
		switch version := p[name]; {
		case version.hash == "":
			fmt.Fprintln(b, "removed", name)
		case version.changed:
			fmt.Fprintln(b, "changed", version.hash, name)
		default:
			fmt.Fprintln(b, "deployed", version.hash, name)
		}
	}
	return b.Bytes()
}

// readPulled parses pulledFile, which need not exist.
func (p Project) readPulled() (pulled, error) {
	name := filepath.Join(p.Dir, pulledFile)
	text, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	versions := pulled{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSuffix(line, "\r")
		if line == "" || line[0] == '#' {
			continue
		}
		m := pulledLine.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf(`%s:%d is not a hash and a path; delete the file and run "station pull" again`, name, i+1)
		}
		versions[m[3]] = pulledVersion{hash: m[2], changed: m[1] != "deployed"}
	}
	return versions, nil
}
