package pluginhost

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"
)

const (
	maxLine   = 8 << 10 // length limit, in bytes, for a line that was not logged through sdk.Log
	maxLines  = 1000    // lines per second that a plugin may log
	maxSevere = 100     // additional lines per second at level WARN and above
)

// sink logs the output of one plugin process, which go-plugin forwards. go-plugin's own messages are logged at debug
// level, because the supervisor reports exits more clearly. A sink is safe for concurrent use.
type sink struct {
	log     *slog.Logger
	name    string // the plugin's name
	process string // the logger name of forwarded lines; go-plugin's own messages have other names

	lines  *rate.Limiter
	severe *rate.Limiter // additional allowance for WARN and above
	left   atomic.Int64  // number of lines dropped since the last line that was logged
}

func newSink(to *slog.Logger, s Spec) *sink {
	return &sink{
		log: to.With("plugin", s.Name), name: s.Name, process: s.Name + "." + filepath.Base(s.Command.Path),
		lines: rate.NewLimiter(maxLines, maxLines), severe: rate.NewLimiter(maxSevere, maxSevere),
	}
}

// logger returns the logger for go-plugin.
func (s *sink) logger() hclog.Logger {
	// The level is Trace because go-plugin drops lines below the logger's level.
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: s.name, Output: io.Discard, Level: hclog.Trace})
	l.RegisterSink(s)
	return l
}

func (s *sink) Accept(name string, level hclog.Level, msg string, args ...any) {
	to := levelOf(level)
	var pairs [][]any
	raw := true
	for pair := range slices.Chunk(args, 2) {
		if len(pair) == 2 && pair[0] == "timestamp" {
			raw = false // go-plugin parsed a structured line; the station's logger adds its own time
		} else if len(pair) == 2 {
			pair[1] = whole(pair[1])
			pairs = append(pairs, pair)
		}
	}
	// go-plugin parses the pairs into a map, which loses their order.
	slices.SortFunc(pairs, func(a, b []any) int { return strings.Compare(fmt.Sprint(a[0]), fmt.Sprint(b[0])) })
	switch {
	case name != s.process:
		to = slog.LevelDebug
	case raw:
		to, msg = ofText(to, msg)
	}
	ctx := context.Background()
	if !s.log.Enabled(ctx, to) {
		return
	}
	if !s.lines.Allow() && (to < slog.LevelWarn || !s.severe.Allow()) {
		s.left.Add(1)
		return
	}
	s.close()
	s.log.Log(ctx, to, msg, slices.Concat(pairs...)...)
}

// whole converts a float64 without a fraction to an integer. JSON decoding turns all numbers into floats, so 1048576
// would otherwise be logged as 1.048576e+06.
func whole(v any) any {
	if f, ok := v.(float64); ok && f == math.Trunc(f) && math.Abs(f) < 1<<53 {
		return int64(f)
	}
	return v
}

// close logs the number of dropped lines, if there are any.
func (s *sink) close() {
	if left := s.left.Swap(0); left > 0 {
		s.log.Warn("plugin exceeded its log rate limit; lines were dropped", "lines", left, "allowed_per_second", maxLines)
	}
}

func levelOf(level hclog.Level) slog.Level {
	switch {
	case level >= hclog.Error:
		return slog.LevelError
	case level == hclog.Warn:
		return slog.LevelWarn
	case level == hclog.Info:
		return slog.LevelInfo
	}
	return slog.LevelDebug
}

// ofText returns the level and message for an unstructured line. go-plugin classifies a panic's stack trace as an error
// and most other lines as debug output. ofText raises the debug lines to Info, because the plugin printed them for the operator.
func ofText(level slog.Level, line string) (slog.Level, string) {
	if len(line) > maxLine {
		line = line[:maxLine] + "…"
	}
	if level < slog.LevelInfo && !strings.HasPrefix(line, "[DEBUG]") && !strings.HasPrefix(line, "[TRACE]") {
		level = slog.LevelInfo
	}
	return level, strings.ToValidUTF8(line, "?")
}
