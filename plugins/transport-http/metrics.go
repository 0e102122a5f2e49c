package transporthttp

import (
	"context"
	"sync/atomic"

	"github.com/dbbasic/station/sdk/plugin"
)

// counts holds the transport's metrics. They cover only connections, bytes and statuses. The kernel counts what the
// requests do.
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
		Help:  "Requests that were answered, by the first digit of their status.",
		Type:  plugin.Counter,
		Label: "status",
	}
	for i := 2; i < len(c.statuses); i++ {
		requests.Samples = append(requests.Samples, plugin.Sample{Label: string(rune('0'+i)) + "xx", Value: float64(c.statuses[i].Load())})
	}
	return []plugin.Metric{
		{Name: "open_connections", Help: "Open connections.", Type: plugin.Gauge, Samples: plugin.One(float64(c.open.Load()))},
		total("connections_total", "Connections that were accepted.", &c.accepted),
		requests,
		total("received_bytes_total", "Bytes that clients sent, headers included.", &c.received),
		total("sent_bytes_total", "Bytes that were sent to clients, headers included.", &c.sent),
	}
}
