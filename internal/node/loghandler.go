package node

import (
	"io"
	"log/slog"
)

// NewLogHandler returns the handler for a node's log, which redacts secrets. A line has been written to w when
// the call that logs it returns, so audit lines survive if the process is killed.
func NewLogHandler(w io.Writer, level slog.Level, json bool) slog.Handler {
	opts := &slog.HandlerOptions{Level: level, ReplaceAttr: WithoutSecrets}
	if json {
		return slog.NewJSONHandler(w, opts)
	}
	return slog.NewTextHandler(w, opts)
}
