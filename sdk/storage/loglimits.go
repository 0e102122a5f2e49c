package storage

import (
	"time"

	"github.com/dbbasic/station/sdk/plugin"
)

// LogLimits determines when a store removes the oldest entries of an object's log. A plugin that enforces the limits declares LogOptions so
// that operators can configure all storage plugins in the same way.
type LogLimits struct {
	Retention time.Duration // 0 keeps entries forever
	MaxSize   int64         // bytes per object
}

// LogOptions returns the declarations of the options that ReadLogLimits reads.
func LogOptions() plugin.Schema {
	return plugin.Schema{
		{
			Name:    "log_retention",
			Type:    plugin.Duration,
			Default: "0",
			Doc: "How long to keep log entries, such as 720h or 30d. Entries might be kept up to 12.5% longer than this. " +
				"Use 0 to keep them forever.",
		},
		{
			Name:    "max_log_size",
			Type:    plugin.Integer,
			Default: "1073741824",
			Min:     64 << 10, // catches a value given in megabytes instead of bytes
			Max:     1 << 50,
			Doc: "Maximum size of each object's log, in bytes. When a log exceeds this size, its oldest entries are deleted, " +
				"regardless of log_retention.",
		},
	}
}

// ReadLogLimits returns the limits in v, which must come from a schema that includes LogOptions.
func ReadLogLimits(v plugin.Values) LogLimits {
	return LogLimits{Retention: v.Duration("log_retention"), MaxSize: v.Integer("max_log_size")}
}
