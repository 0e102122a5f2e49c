package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// TestAgree checks that only "y" and "yes" confirm, and that an interrupt ends the prompt without waiting for input.
func TestAgree(t *testing.T) {
	silent, writer := io.Pipe()
	t.Cleanup(func() { _ = writer.Close() }) // ends the reader
	for name, c := range map[string]struct {
		in        io.Reader
		interrupt bool
		yes       bool
		newline   bool // the prompt is followed by a newline
	}{
		"y":                    {in: strings.NewReader("y\n"), yes: true},
		"yes":                  {in: strings.NewReader(" YES \n"), yes: true},
		"n":                    {in: strings.NewReader("n\n")},
		"nothing":              {in: strings.NewReader("\n")},
		"other":                {in: strings.NewReader("yep\n")},
		"end of input":         {in: strings.NewReader(""), newline: true},
		"end of input after y": {in: strings.NewReader("y"), newline: true},
		"interrupt":            {in: silent, interrupt: true, newline: true},
		"interrupt and a yes":  {in: strings.NewReader("y\n"), interrupt: true, newline: true},
		"broken":               {in: iotest.ErrReader(errors.New("the terminal is gone")), newline: true},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var out bytes.Buffer
		if c.interrupt {
			cancel()
		}
		err := agree(ctx, c.in, &out, "Sure?")
		if (err == nil) != c.yes || err != nil && (!errors.Is(err, cli.ErrDeclined) || cli.ExitCode(err) != cli.Failed) {
			t.Errorf("%s: got error %v, want confirmed = %v", name, err, c.yes)
		}
		want := "Sure? [y/N] "
		if c.newline {
			want += "\n"
		}
		if out.String() != want {
			t.Errorf("%s: got output %q, want %q", name, out.String(), want)
		}
	}
}
