package transporthttp

import (
	"context"
	"sync/atomic"

	"github.com/dbbasic/station/sdk/plugin"
)

// counts holds the transport's metrics. They cover only connections, bytes and statuses. The kernel keeps the metrics
// for request handling.
type counts struct {
	open, accepted atomic.Int64 // connections
	received, sent atomic.Int64 // bytes
	statuses       [6]atomic.Int64
}

// Metrics implements plugin.Plugin.
func (t *Transport) Metrics(context.Context) []plugin.Metric {
	c := &t.counts
	total := func(name, help string, n *atomic.Int64) plugin.Metric {
		return plugin.Metric{Name: name, Help: help, Type: plugin.Counter, Samples: plugin.One(float64(n.Load()))}
	}
	requests := plugin.Metric{
		Name:  "requests_total",
		Help:  "Completed requests, by status class.",
		Type:  plugin.Counter,
		Label: "status",
	}
	for i := 2; i < len(c.statuses); i++ {
		requests.Samples = append(requests.Samples, plugin.Sample{Label: string(rune('0'+i)) + "xx", Value: float64(c.statuses[i].Load())})
	}
	return []plugin.Metric{
		{Name: "open_connections", Help: "Open connections.", Type: plugin.Gauge, Samples: plugin.One(float64(c.open.Load()))},
		total("connections_total", "Accepted connections.", &c.accepted),
		requests,
		total("received_bytes_total", "Bytes received from clients, including headers.", &c.received),
		total("sent_bytes_total", "Bytes sent to clients, including headers.", &c.sent),
	}
}
