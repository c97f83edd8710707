package frameworklist

import (
	"context"
	"errors"
)

// Hook runs before each attempt to subscribe. It returns the labels to add to the framework. An error fails the attempt.
type Hook func(context.Context, Master) ([]Label, error)

type hookKey struct{}

// WithHook returns the context for a scheduler client's Run. The hook travels this way because programs create and wrap
// their clients themselves.
func WithHook(ctx context.Context, h Hook) context.Context {
	return context.WithValue(ctx, hookKey{}, h)
}

// HookOf returns the hook of a context, or nil.
func HookOf(ctx context.Context) Hook {
	h, _ := ctx.Value(hookKey{}).(Hook)
	return h
}

type teardownKey struct{}

// ForTeardown returns the context for a client that subscribes only to tear its framework down. For that client, it is a
// success if Mesos has removed the framework already.
func ForTeardown(ctx context.Context) context.Context {
	return context.WithValue(ctx, teardownKey{}, true)
}

// IsForTeardown reports whether a context comes from ForTeardown.
func IsForTeardown(ctx context.Context) bool { return ctx.Value(teardownKey{}) != nil }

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
