package clusterraft

import (
	"context"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// logger returns an hclog.Logger that forwards to log at debug level. Raft logs repeatedly while a station is
// unreachable, whereas the kernel reports the outage only once.
func logger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(sink{log})
	return l
}

type sink struct{ log *slog.Logger }

// Accept implements hclog.SinkAdapter.
func (s sink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	if level >= hclog.Info {
		s.log.Log(context.Background(), slog.LevelDebug, msg, args...)
	}
}
