// Package logging provides the slog.Handler of a dispatcher node. The handler redacts secrets, and is built for the
// audit log, which gets one line for every request that changes the state: it formats the common records itself, and
// combines concurrent lines into one write.
//
// While the log keeps up, a line has been written when the call that logs it returns. Otherwise, only the audit line of
// a change makes its caller wait. Other lines stay in a bounded queue, and are dropped and counted when that is full.
//
// [AuditChange] and [AuditAccess] mark the two kinds of audit lines.
package logging

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
)

// dropWarningPeriod is how long Warning reports a dropped line. It is long enough for the alert on warnings to fire.
const dropWarningPeriod = 10 * time.Minute

// NewHandler returns the handler for a node's log. Its output equals that of slog's text or JSON handler with
// WithoutSecrets as ReplaceAttr. Call Flush before the process exits.
func NewHandler(w io.Writer, level slog.Level, json bool) *Handler {
	out := &groupWriter{w: w}
	opts := &slog.HandlerOptions{Level: level, ReplaceAttr: WithoutSecrets}
	var general slog.Handler = slog.NewTextHandler(out, opts)
	if json {
		general = slog.NewJSONHandler(out, opts)
	}
	out.reportDrops = func(lines int) {
		slog.New(general).Warn("lines were dropped because the log could not be written", "lines", lines)
	}
	return &Handler{Handler: general, out: out, json: json}
}

// WithoutSecrets redacts the secrets in the value of an attribute. It has the signature of
// slog.HandlerOptions.ReplaceAttr.
func WithoutSecrets(_ []string, a slog.Attr) slog.Attr {
	if kind := a.Value.Kind(); kind != slog.KindString && kind != slog.KindAny {
		return a
	}
	text := a.Value.String()
	if shown := redact.Text(redact.DefaultPattern, text); shown != text {
		a.Value = slog.StringValue(shown)
	}
	return a
}

// Handler is a fast path in front of one of slog's handlers. It formats simple records itself: those whose attributes
// are only integers, and strings that need no escaping. All other records go to the embedded Handler, which writes to
// the same groupWriter.
//
// The append methods return nil for input that is not simple.
type Handler struct {
	slog.Handler
	out        *groupWriter
	json       bool
	attrs      []byte // the attributes of WithAttrs, already formatted
	noFastPath bool   // the handler has a group, or an attribute that is not simple
}

// WithAttrs implements slog.Handler.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := &Handler{h.Handler.WithAttrs(attrs), h.out, h.json, slices.Clone(h.attrs), h.noFastPath}
	for _, a := range attrs {
		if next.attrs = h.appendAttr(next.attrs, a); next.attrs == nil {
			next.noFastPath = true
		}
	}
	return next
}

// WithGroup implements slog.Handler.
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{Handler: h.Handler.WithGroup(name), out: h.out, noFastPath: true}
}

// Handle implements slog.Handler.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	audit := r.Message == AuditChange // package rest limits how many of these can wait
	if !audit && !h.out.admit() {
		return nil
	}
	defer h.out.awaitQueued(audit)
	if line := h.appendRecord(make([]byte, 0, 512), &r); line != nil {
		_, err := h.out.Write(line)
		return err
	}
	return h.Handler.Handle(ctx, r)
}

// Write adds text to the log as it is, and calls Flush. It is for what a program prints as it starts or fails.
func (h *Handler) Write(text []byte) (int, error) {
	defer h.Flush()
	return h.out.Write(text)
}

// Flush waits until all lines have been written. It gives up if the log is blocked or very slow.
func (h *Handler) Flush() { h.out.flush() }

// Dropped returns how many lines were dropped, because the queue was full or their write failed.
func (h *Handler) Dropped() int {
	h.out.mu.Lock()
	defer h.out.mu.Unlock()
	return h.out.dropped
}

// Warning returns a warning for the operator if the log is blocked or has recently dropped lines, or else "".
func (h *Handler) Warning() string {
	const advice = "check what receives its standard error, such as journald, Docker's log driver or a disk"
	h.out.mu.Lock()
	defer h.out.mu.Unlock()
	switch {
	case h.out.currentWriteTime() >= blockedAfter:
		return "its log is blocked, so it does not answer requests for changes: " + advice
	case time.Since(h.out.lastDrop) < dropWarningPeriod:
		return "its log has recently dropped lines: " + advice
	}
	return ""
}

// appendRecord appends a whole line, or returns nil if the record is not simple.
func (h *Handler) appendRecord(b []byte, r *slog.Record) []byte {
	if h.noFastPath || r.Time.IsZero() {
		return nil
	}
	end := "\n"
	if h.json {
		b = append(b, `{"time":"`...)
		b = r.Time.AppendFormat(b, time.RFC3339Nano)
		b = append(b, '"')
		end = "}\n"
	} else {
		b = appendMilliseconds(append(b, "time="...), r.Time)
	}
	b = h.appendText(h.appendKey(b, slog.LevelKey), r.Level.String())
	if b = h.appendAttr(b, slog.String(slog.MessageKey, r.Message)); b == nil {
		return nil
	}
	b = append(b, h.attrs...)
	for a := range r.Attrs {
		if b = h.appendAttr(b, a); b == nil {
			return nil
		}
	}
	return append(b, end...)
}

// appendMilliseconds appends a time in RFC 3339 with three decimals, as slog's text handler does. Package time has a
// fast path only for RFC3339Nano, which drops trailing zeros, so appendMilliseconds adds a nonzero fourth decimal and
// removes it again.
func appendMilliseconds(b []byte, t time.Time) []byte {
	fourth := len(b) + len("2006-01-02T15:04:05.000")
	b = t.Truncate(time.Millisecond).Add(time.Millisecond/10).AppendFormat(b, time.RFC3339Nano)
	return append(b[:fourth], b[fourth+1:]...)
}

// appendAttr appends a redacted attribute, or returns nil if the attribute is not simple.
func (h *Handler) appendAttr(b []byte, a slog.Attr) []byte {
	if a.Key == "" || classOf(a.Key) != bare {
		return nil
	}
	switch a.Value.Kind() {
	case slog.KindInt64:
		return strconv.AppendInt(h.appendKey(b, a.Key), a.Value.Int64(), 10)
	case slog.KindString:
		return h.appendText(h.appendKey(b, a.Key), redact.Text(redact.DefaultPattern, a.Value.String()))
	default:
		return nil
	}
}

// appendKey appends a separator, and a key that needs no quoting.
func (h *Handler) appendKey(b []byte, key string) []byte {
	if h.json {
		return append(append(append(b, `,"`...), key...), `":`...)
	}
	return append(append(append(b, ' '), key...), '=')
}

// appendText appends a string value, quoted if the format requires that. It returns nil if the text may need escaping.
func (h *Handler) appendText(b []byte, text string) []byte {
	switch class := classOf(text); {
	case class&escaped != 0:
		return nil
	case h.json || class == quoted || text == "":
		return append(append(append(b, '"'), text...), '"')
	}
	return append(b, text...)
}

// The classes say how slog's text format writes a string. They are bits, so that classOf can combine them.
const (
	bare    = iota // as it is
	quoted         // in quotes
	escaped        // in quotes, and possibly with escape sequences
)

// byteClasses has the class of each byte. It errs on the side of escaped, which only costs the fast path.
var byteClasses = func() (classes [256]uint8) {
	for c := range classes {
		switch {
		case c < ' ' || c > '~' || c == '"' || c == '\\':
			classes[c] = escaped
		case c == ' ' || c == '=':
			classes[c] = quoted
		}
	}
	return classes
}()

// classOf returns the union of the classes of a text's bytes.
func classOf(text string) (class uint8) {
	for i := range len(text) {
		class |= byteClasses[text[i]]
	}
	return class
}
