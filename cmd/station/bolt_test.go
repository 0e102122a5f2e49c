package main_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// exampleProgram builds a plugin of sdk/examples once.
var exampleProgram = func(name string) func() (string, error) {
	return sync.OnceValues(func() (string, error) {
		path, err := binary()
		if err != nil {
			return "", err
		}
		program := filepath.Join(filepath.Dir(path), name)
		cmd := exec.Command("go", "build", "-o", program, "./"+name)
		cmd.Dir = filepath.Join(root, "sdk/examples")
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("go build: %w\n%s", err, out)
		}
		return program, nil
	})
}

var boltProgram = exampleProgram("storage-bolt")

// boltText gives a configuration whose storage is the example on bbolt.
func boltText() (string, error) {
	program, err := boltProgram()
	return "storage \"bolt\" {\n  program = " + strconv.Quote(program) + "\n}\n", err
}

// boltConfig is boltText for a test.
func boltConfig(t *testing.T) string {
	t.Helper()
	text, err := boltText()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// boltScripts are those scripts of TestScripts that write and read what storage keeps, of every kind.
var boltScripts = []string{"data", "exported", "follow", "logquery", "logs", "nested", "restored", "saves", "states", "stored"}

// TestScriptsOnBolt runs scripts of TestScripts on the example storage plugin.
func TestScriptsOnBolt(t *testing.T) {
	testenv.Long(t)
	var files []string
	for _, name := range boltScripts {
		files = append(files, filepath.Join("testdata/script", name+".txtar"))
	}
	runScripts(t, files, boltConfig(t))
}
