package certificates

import (
	"context"
	"log/slog"

	"go.uber.org/zap/zapcore"
)

// forwardLog is a zapcore.Core that forwards certmagic's log entries to a slog.Logger.
type forwardLog struct{ to *slog.Logger }

// level maps a certmagic log entry to a slog level. Info becomes Debug, because certmagic logs every step of an order at Info.
// Messages about challenges are always Debug: any client can trigger them at any rate, with up to 64 KB of its own text.
func level(e zapcore.Entry) slog.Level {
	switch l := e.Level; {
	case e.Message == "tls-alpn challenge", e.Message == "looking up info for HTTP challenge":
		return slog.LevelDebug
	case l >= zapcore.ErrorLevel:
		return slog.LevelError
	case l == zapcore.WarnLevel:
		return slog.LevelWarn
	default:
		return slog.LevelDebug
	}
}

// Enabled implements zapcore.Core.
func (f forwardLog) Enabled(l zapcore.Level) bool {
	return f.to.Enabled(context.Background(), level(zapcore.Entry{Level: l}))
}

// With implements zapcore.Core.
func (f forwardLog) With(fields []zapcore.Field) zapcore.Core {
	return forwardLog{f.to.With(attributes(fields)...)}
}

// Check implements zapcore.Core.
func (f forwardLog) Check(e zapcore.Entry, to *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if f.to.Enabled(context.Background(), level(e)) {
		return to.AddCore(e, f)
	}
	return to
}

// Write implements zapcore.Core.
func (f forwardLog) Write(e zapcore.Entry, fields []zapcore.Field) error {
	f.to.Log(context.Background(), level(e), "certificates: "+e.Message, attributes(fields)...)
	return nil
}

// Sync implements zapcore.Core.
func (forwardLog) Sync() error { return nil }

func attributes(fields []zapcore.Field) []any {
	encoder := zapcore.NewMapObjectEncoder()
	for _, f := range fields {
		f.AddTo(encoder)
	}
	var out []any
	for name, value := range encoder.Fields {
		out = append(out, name, value)
	}
	return out
}
