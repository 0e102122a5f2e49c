package release

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/api/apitypes"
)

// pulledFile is the file in a project that records the hashes of the files that Pull fetched. It has one line per file so that Git can
// merge it.
const pulledFile = ".station-pulled"

const pulledHeader = `# Written by "station pull". Commit this file, so that "station deploy" knows which changes you have fetched.
# Each line has a file's hash on the station, its hash when it was last deployed, and its path.
`

// pulledLine matches a line of pulledFile, which holds a file's hash on the station, its hash when it was last deployed, and its path.
var pulledLine = regexp.MustCompile(`^(?:([0-9a-f]{64})|-) (?:([0-9a-f]{64})|-) (.+)$`)

// pulled holds the entries in pulledFile, keyed by path.
type pulled map[string]apitypes.PulledFile

func (p pulled) format() []byte {
	b := bytes.NewBufferString(pulledHeader)
	for _, name := range slices.Sorted(maps.Keys(p)) {
		fmt.Fprintln(b, cmp.Or(p[name].Hash, "-"), cmp.Or(p[name].DeployedHash, "-"), name)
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
			return nil, fmt.Errorf(`%s:%d is malformed; delete the file and run "station pull" again`, name, i+1)
		}
		versions[m[3]] = apitypes.PulledFile{Hash: m[1], DeployedHash: m[2]}
	}
	return versions, nil
}
