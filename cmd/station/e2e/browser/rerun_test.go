//go:build browser

package browser_test

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/sdk/testenv"
)

// rerunVariable is set in the process that reruns a test.
const rerunVariable = "TEST_BROWSER_RERUN"

// driverErrors mean that a command did not reach the page, so they say nothing about the product.
var driverErrors = []string{
	"Inspected target navigated or closed",
	"Execution context was destroyed",
	"Cannot find context with specified id",
	"chrome failed to start",
	string(chromedp.ErrStartTimeout),
}

// commandFailed ends a test whose browser command has returned err. After a driver error, it reruns the test once, and
// reports this attempt as skipped if the rerun passes. An assertion that has failed still fails the test.
func commandFailed(t *testing.T, err error) {
	t.Helper()
	inDriver := slices.ContainsFunc(driverErrors, func(text string) bool { return strings.Contains(err.Error(), text) })
	if !inDriver || t.Failed() || os.Getenv(rerunVariable) != "" {
		t.Fatal(err)
	}
	if out, rerunErr := runAlone(t, rerunVariable+"=1"); rerunErr != nil {
		t.Fatalf("%v\nThe rerun failed too: %v\n%s", err, rerunErr, out)
	}
	t.Skipf("RERUN: %s passed in a second attempt, after a driver error: %v", t.Name(), err) // .ci/run lists these
}

// runAlone runs t's top-level test in a new process with an additional environment variable, and returns the output.
func runAlone(t *testing.T, variable string) (string, error) {
	test, _, _ := strings.Cut(t.Name(), "/")
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+test+"$", "-test.v")
	cmd.Env = append(os.Environ(), variable, "STATION_TEST_PATIENCE="+testenv.Patience.String())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestRerunOnlyAfterDriverError(t *testing.T) {
	t.Parallel()
	const faultVariable = "TEST_BROWSER_FAULT"
	if fault := os.Getenv(faultVariable); fault != "" { // a child process
		simulateFault(t, fault)
		return
	}
	for fault, want := range map[string]string{
		"driver":       "--- SKIP",
		"driver twice": "The rerun failed too",
		"script":       "--- FAIL",
		"assertion":    "--- FAIL",
	} {
		out, err := runAlone(t, faultVariable+"="+fault)
		wantPass := fault == "driver"
		if !strings.Contains(out, want) || (err == nil) != wantPass {
			t.Errorf("%s: got the error %v and this output, want %q:\n%s", fault, err, want, out)
		}
	}
}

// simulateFault fails in the first attempt. Only "driver twice" also fails in a rerun.
func simulateFault(t *testing.T, fault string) {
	if os.Getenv(rerunVariable) != "" && fault != "driver twice" {
		return
	}
	switch fault {
	case "script":
		commandFailed(t, errors.New("ReferenceError: cart is not defined"))
	case "assertion":
		t.Error("the page shows the wrong total")
	}
	commandFailed(t, chromedp.ErrStartTimeout)
}
