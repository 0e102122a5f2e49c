package journal

import (
	"bytes"
	"testing"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// TestNumberLines checks the encoding of a commit's "forget" and "due" lines.
func TestNumberLines(t *testing.T) {
	c := storage.Commit{Object: "a", Incarnation: 1, Sequence: 9, Stamp: hlc.Stamp{Time: 5, Station: "st-1"}, Forget: 6, Due: 7}
	lines := bytes.Split(Append(nil, &c, 0, nil), []byte{'\n'})
	got, n, ok := parseCommit(lines[0])
	var removals uint64
	if !ok || n != 2 || !parsePart(got, &removals, lines[1]) || !parsePart(got, &removals, lines[2]) || got.Forget != 6 || got.Due != 7 {
		t.Errorf("%q parses as %+v", lines, got)
	}
	for _, line := range []string{"forget\t0", "forget\tx", "forget\t", "forget", "due\t0", "due\tx", "due\t", "due"} {
		if parsePart(got, &removals, bytes.TrimSuffix(text.Seal([]byte(line), 0), []byte{'\n'})) {
			t.Errorf("invalid line %q was accepted", line)
		}
	}
}
