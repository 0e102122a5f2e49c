package transporthttp

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// newZapLogger returns a certmagic logger that writes to log. It writes each message at most three times a minute because clients can
// trigger some messages with every handshake.
func newZapLogger(log *slog.Logger) *zap.Logger {
	return zap.New(zapcore.NewSamplerWithOptions(&slogCore{LevelEnabler: zap.InfoLevel, log: log}, time.Minute, 3, 0))
}

// slogCore is a zapcore.Core that writes to a slog.Logger.
type slogCore struct {
	zapcore.LevelEnabler
	log    *slog.Logger
	fields []zapcore.Field
}

// With implements zapcore.Core.
func (c *slogCore) With(fields []zapcore.Field) zapcore.Core {
	return &slogCore{LevelEnabler: c.LevelEnabler, log: c.log, fields: slices.Concat(c.fields, fields)}
}

// Check implements zapcore.Core.
func (c *slogCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(entry, c)
}

// Write implements zapcore.Core. It lowers each entry's severity by one level for two reasons: acmeSource already logs the outcome of each
// order, and certmagic logs errors even when it recovers from them.
func (c *slogCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	level := slog.LevelDebug
	switch {
	case entry.Level >= zap.ErrorLevel:
		level = slog.LevelWarn
	case entry.Level == zap.WarnLevel:
		level = slog.LevelInfo
	}
	values := zapcore.NewMapObjectEncoder()
	for _, field := range slices.Concat(c.fields, fields) {
		field.AddTo(values)
	}
	attrs := make([]slog.Attr, 0, len(values.Fields))
	for key, value := range values.Fields {
		attrs = append(attrs, slog.Any(key, value))
	}
	c.log.LogAttrs(context.Background(), level, "acme: "+entry.Message, attrs...)
	return nil
}

// Sync implements zapcore.Core.
func (*slogCore) Sync() error { return nil }
