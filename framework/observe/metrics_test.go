package observe_test

import (
	"bytes"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
)

// TestMetrics: the page is as Prometheus wants it.
func TestMetrics(t *testing.T) {
	b := newBench(t, "a.lua", chatty)
	b.must(b.say("a", "x"))
	text, err := b.Views.Metrics(t.Context())
	b.must(err)
	problems, err := promlint.New(bytes.NewReader(text)).Lint()
	if err != nil || len(problems) > 0 || !bytes.Contains(text, []byte("\nstation_objects 1\n")) {
		t.Errorf("promlint: %v %v\n%s", problems, err, text)
	}
}
