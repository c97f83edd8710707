package mesosapi

import (
	"context"
)

// A Hook and the teardown flag travel from the engine to the scheduler client in the context of its Run. Between the two
// may be a program's own client (backend.Config.NewMesos), which is only asked to pass that context on.

// Hook is called by a scheduler client before each attempt to subscribe, with access to the master. It returns the
// labels to add to the framework. An error fails the attempt.
type Hook func(context.Context, Master) ([]Label, error)

type hookKey struct{}

// WithHook returns a context that makes a scheduler client's Run call h.
func WithHook(ctx context.Context, h Hook) context.Context {
	return context.WithValue(ctx, hookKey{}, h)
}

// HookOf returns the hook that WithHook has stored in ctx, or nil.
func HookOf(ctx context.Context) Hook {
	h, _ := ctx.Value(hookKey{}).(Hook)
	return h
}

type teardownKey struct{}

// ForTeardown returns a context for the Run of a client that subscribes only to tear its framework down. Such a client
// treats it as a success if Mesos has already removed the framework.
func ForTeardown(ctx context.Context) context.Context {
	return context.WithValue(ctx, teardownKey{}, true)
}

// IsForTeardown reports whether ctx is derived from ForTeardown.
func IsForTeardown(ctx context.Context) bool { return ctx.Value(teardownKey{}) != nil }
