package sdk

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"
)

// TestLogTimeAttribute checks that a plugin can log its own attribute named "time".
func TestLogTimeAttribute(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr := os.Stderr
	os.Stderr = w
	Log().Info("elected", slog.Duration("time", time.Second))
	os.Stderr = stderr
	_ = w.Close() // the line is already in the pipe
	line, err := io.ReadAll(r)
	if err != nil || !bytes.Contains(line, []byte(`"@timestamp":"20`)) || !bytes.Contains(line, []byte(`"time":1000000000`)) {
		t.Errorf("got %s, %v; want both @timestamp and time", line, err)
	}
}
