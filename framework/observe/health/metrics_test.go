package health

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/plugin"
)

// TestMeasure checks that the page shows each plugin and its process, including plugins that are down or do not respond.
func TestMeasure(t *testing.T) {
	status := func(kind plugin.Kind, name string, pid int) pluginhost.Status {
		return pluginhost.Status{Spec: pluginhost.Spec{Kind: kind, Name: name}, PID: pid, Restarts: 2}
	}
	requests := []plugin.Metric{{Name: "requests_total", Help: "Requests.", Type: plugin.Counter, Samples: plugin.One(7)}}
	var p metrics.Page
	Measure(t.Context(), []pluginhost.Report{
		{Status: status(plugin.Transport, "http", os.Getpid()), Metrics: requests, Runtime: plugin.Runtime{Goroutines: 8}},
		{Status: status(plugin.Transport, "http", os.Getpid()), Err: errors.New("silent")},
		{Status: status(plugin.Storage, "tsv", 0), Err: errors.New("down")},
	}, slog.New(slog.DiscardHandler), &p)
	text, err := p.Text()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`station_plugin_up{kind="transport",plugin="http"} 1`,
		`station_plugin_up{kind="transport",plugin="http#2"} 0`,
		`station_plugin_up{kind="storage",plugin="tsv"} 0`,
		`station_plugin_restarts_total{kind="storage",plugin="tsv"} 2`,
		`station_transport_requests_total{plugin="http"} 7`,
		`station_process_goroutines{process="transport/http"} 8`,
		`station_process_cpu_seconds_total{process="transport/http#2"} `,
		`station_process_resident_memory_bytes{process="kernel"} `,
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the page does not contain %s", want)
		}
	}
	for _, not := range []string{`process="storage/tsv"`, `station_process_goroutines{process="transport/http#2"}`} {
		if strings.Contains(string(text), not) {
			t.Errorf("the page should not contain %s", not)
		}
	}
	if t.Failed() {
		t.Logf("%s", text)
	}
}
