package stationtest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
)

// exampleProgram builds a plugin of sdk/examples once.
var exampleProgram = func(name string) func() (string, error) {
	return sync.OnceValues(func() (string, error) {
		path, err := Binary()
		if err != nil {
			return "", err
		}
		program := filepath.Join(filepath.Dir(path), name)
		cmd := exec.Command("go", "build", "-o", program, "./"+name)
		cmd.Dir = filepath.Join(Root, "sdk/examples")
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("go build: %w\n%s", err, out)
		}
		return program, nil
	})
}

var boltProgram = exampleProgram("storage-bolt")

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
