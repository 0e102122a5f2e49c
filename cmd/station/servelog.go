package main

import (
	"bytes"
	"io"
	"log/slog"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// newLog gives the station's log: a record a line, and on a terminal the traceback
// of a script as people read it.
func newLog(w io.Writer) slog.Handler {
	if cli.IsTerminal(w) {
		w = broken{w}
	}
	return slog.NewTextHandler(w, nil)
}

// broken breaks the lines of texts, which slog has written as \n and \t.
type broken struct{ io.Writer }

// Write implements io.Writer.
func (b broken) Write(line []byte) (int, error) {
	shown := bytes.ReplaceAll(bytes.ReplaceAll(line, []byte(`\n`), []byte("\n  ")), []byte(`\t`), []byte("\t"))
	_, err := b.Writer.Write(shown)
	return len(line), err
}
