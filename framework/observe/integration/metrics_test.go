package integration_test

import (
	"bytes"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
)

// TestMetrics checks that the metrics page passes the Prometheus linter.
func TestMetrics(t *testing.T) {
	b := newFixture(t, "a.lua", chatty)
	b.must(b.logMessage("a", "x"))
	text, err := b.Views.Metrics(t.Context())
	b.must(err)
	problems, err := promlint.New(bytes.NewReader(text)).Lint()
	if err != nil || len(problems) > 0 || !bytes.Contains(text, []byte("\nstation_objects 1\n")) {
		t.Errorf("promlint: %v %v\n%s", problems, err, text)
	}
}
