package propose

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// Trace connects the handler of a request to the command that is written for it. It travels in the context, because
// the exported interfaces between them cannot change.
type Trace struct {
	// Response, if set, becomes the command's fsm.Stamp.Answer.
	Response *fsmpb.Answer
	// Result is nil until a command has one.
	Result *fsmpb.Result
}

type traceKey struct{}

// WithTrace returns a context with which Until uses t. It is for one command at a time.
func WithTrace(ctx context.Context, t *Trace) context.Context {
	return context.WithValue(ctx, traceKey{}, t)
}
