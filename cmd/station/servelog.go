package main

import (
	"bytes"
	"io"
	"log/slog"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// newLog returns the station's log handler. It writes one record per line, except that a terminal gets script
// tracebacks on several lines.
func newLog(w io.Writer) slog.Handler {
	if cli.IsTerminal(w) {
		w = broken{w}
	}
	return slog.NewTextHandler(w, nil)
}

// broken expands the \n and \t escapes that slog writes in strings.
type broken struct{ io.Writer }

// Write implements io.Writer.
func (b broken) Write(line []byte) (int, error) {
	shown := bytes.ReplaceAll(bytes.ReplaceAll(line, []byte(`\n`), []byte("\n  ")), []byte(`\t`), []byte("\t"))
	_, err := b.Writer.Write(shown)
	return len(line), err
}
