package cli

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// TestPrintLines checks that lines are printed before the stream ends and that they contain no control characters.
func TestPrintLines(t *testing.T) {
	broken := errors.New("connection lost")
	var out strings.Builder
	err := PrintLines(&out, io.MultiReader(strings.NewReader("data: \x1b1\n\n"), iotest.ErrReader(broken)))
	if got := out.String(); !errors.Is(err, broken) || !strings.HasSuffix(got, "1\n\n") || strings.Contains(got, "\x1b") {
		t.Errorf("got %q, %v", got, err)
	}
}
