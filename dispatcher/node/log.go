package node

import (
	"context"
	"log/slog"

	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
)

// redactingHandler is a slog.Handler that removes secrets from records before the embedding program's own handler gets
// them. That handler already exists, so the redaction cannot be installed as its ReplaceAttr option.
type redactingHandler struct{ slog.Handler }

// Handle passes on a copy of r with its message and attributes redacted.
func (h redactingHandler) Handle(ctx context.Context, r slog.Record) error {
	clean := slog.NewRecord(r.Time, r.Level, redact(slog.String(slog.MessageKey, r.Message)).Value.String(), r.PC)
	for a := range r.Attrs {
		clean.AddAttrs(redact(a))
	}
	return h.Handler.Handle(ctx, clean)
}

// WithAttrs redacts attrs at once, because Handle never sees them.
func (h redactingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return redactingHandler{h.Handler.WithAttrs(redactAll(attrs))}
}

// WithGroup wraps the derived handler, so that it redacts too.
func (h redactingHandler) WithGroup(name string) slog.Handler {
	return redactingHandler{h.Handler.WithGroup(name)}
}

// redact returns an attribute without secrets. It resolves a slog.LogValuer first, and descends into groups.
func redact(a slog.Attr) slog.Attr {
	if a.Value = a.Value.Resolve(); a.Value.Kind() == slog.KindGroup {
		return slog.GroupAttrs(a.Key, redactAll(a.Value.Group())...)
	}
	return logging.WithoutSecrets(nil, a)
}

func redactAll(attrs []slog.Attr) []slog.Attr {
	clean := make([]slog.Attr, len(attrs))
	for i, a := range attrs {
		clean[i] = redact(a)
	}
	return clean
}
