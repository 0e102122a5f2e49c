package stationtest

import (
	"strconv"
	"sync"
	"testing"
)

var boltProgram = sync.OnceValues(func() (string, error) { return build("./sdk/examples/storage-bolt") })

// BoltConfigText gives a configuration whose storage is the example on bbolt.
func BoltConfigText() (string, error) {
	program, err := boltProgram()
	return "storage \"bolt\" {\n  program = " + strconv.Quote(program) + "\n}\n", err
}

// BoltConfig is boltText for a test.
func BoltConfig(t *testing.T) string {
	t.Helper()
	text, err := BoltConfigText()
	if err != nil {
		t.Fatal(err)
	}
	return text
}
