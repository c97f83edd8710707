package frameworklist

import (
	"context"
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
