package frameworklist

import (
	"context"
	"errors"
)

// ErrOtherMesos is how a gate refuses one Target. The client tries its other masters before it gives up.
var ErrOtherMesos = errors.New("its master is not that of the cluster")

// Target tells a client's gate where the next SUBSCRIBE would go.
type Target struct {
	// URL is that of the master which the client has chosen, before any redirect.
	URL string
	// Leader asks for the host:port that the leading master there calls its own. It is empty if a proxy hides it.
	// After an error, the client just tries its next master.
	Leader func() (string, error)
}

type targetKey struct{}

// WithTarget returns the context for a gate.
func WithTarget(ctx context.Context, t Target) context.Context {
	return context.WithValue(ctx, targetKey{}, t)
}

// TargetOf returns the target in a gate's context. There is none once the master has accepted the subscription.
func TargetOf(ctx context.Context) (t Target, found bool) {
	t, found = ctx.Value(targetKey{}).(Target)
	return t, found
}
