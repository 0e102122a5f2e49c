package storagetsv

import (
	"bytes"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// TestWorkingFormat checks how a row records which version is in the script file. Later releases must still be able to
// read this format.
func TestWorkingFormat(t *testing.T) {
	hash := strings.Repeat("ab", 32)
	for row, want := range map[string]tip{
		"a\t1\t9\t0\t7\t" + hash + "\t5\t": {storage.ObjectInfo{Object: "a", Incarnation: 1, Sequence: 9, Head: 7, Hash: hash}, 5},
		"a\t1\t9\t0\t7 file@6\t" + hash + "\t5\t": {
			storage.ObjectInfo{Object: "a", Incarnation: 1, Sequence: 9, Head: 7, Working: 6, Hash: hash}, 5,
		},
	} {
		got, ok := parseRow(bytes.Split([]byte(row), []byte{'\t'}))
		if !ok || got.tip != want {
			t.Errorf("%q parses as %+v, %v", row, got, ok)
		}
		if b := appendRow(nil, &got); string(b) != row {
			t.Errorf("%+v is written as %q, want %q", want, b, row)
		}
	}
	for _, head := range []string{"", "7 file@", "7 file@0", "7 file@x", "7 file@6 file@6", "7file@6", " file@6", "7 6"} {
		row := "a\t1\t9\t0\t" + head + "\t" + hash + "\t5\t"
		if got, ok := parseRow(bytes.Split([]byte(row), []byte{'\t'})); ok {
			t.Errorf("a head of %q parses as %+v", head, got)
		}
	}

	c := storage.Commit{Object: "a", Incarnation: 1, Sequence: 9, Stamp: hlc.Stamp{Time: 5, Station: id.Station("st-1")}, Working: 6}
	want := "commit\ta\t1\t9\t" + c.Stamp.String() + "\t\t0\t0\t1\t"
	lines := strings.Split(string(linesOf(&c)), "\n")
	if len(lines) != 3 || !strings.HasPrefix(lines[0], want) || lines[1] != "working\t6\t"+lines[1][len(lines[1])-8:] {
		t.Fatalf("the journal has %q", lines)
	}
}
