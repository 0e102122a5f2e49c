package stationtest

import (
	"path/filepath"
	"strconv"
	"sync"
	"testing"
)

var boltProgram = sync.OnceValues(func() (string, error) { return Build("./sdk/examples/storage-bolt") })

// BoltConfigText returns a station.hcl that selects the example storage plugin.
func BoltConfigText() (string, error) {
	program, err := boltProgram()
	return "storage \"bolt\" {\n  program = " + strconv.Quote(program) + "\n}\n", err
}

// BoltConfig is like BoltConfigText, but fails the test on an error.
func BoltConfig(t *testing.T) string {
	t.Helper()
	text, err := BoltConfigText()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// BoltFlags returns the flags that make a station use the example storage plugin.
func BoltFlags(t *testing.T) []string {
	t.Helper()
	config := filepath.Join(t.TempDir(), "station.hcl")
	if err := WriteNew(config, BoltConfig(t)); err != nil {
		t.Fatal(err)
	}
	return []string{"--config", config}
}
