package frameworklist

import (
	"context"
	"errors"
)

// The engine and the scheduler client exchange a few values through the context, because programs create and wrap their
// clients themselves, so the engine cannot configure them. A Hook and the teardown flag travel from the engine to the
// client's Run. A Target travels from the client to its gate, the callback that decides whether the client may
// subscribe (scheduler.Config.Gate).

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

// ErrOtherMesos is wrapped by a gate that rejects only the current Target, because it belongs to another Mesos cluster.
// The client then tries its other masters before it gives up.
var ErrOtherMesos = errors.New("its master is not that of the cluster")

// Target tells a client's gate where the next SUBSCRIBE would go.
type Target struct {
	// URL is the address of the master that the client has chosen, before any redirect.
	URL string
	// Leader asks the target for the host:port under which its leading master advertises itself. The result is empty if
	// a proxy hides it. After an error, the client moves on to its next master.
	Leader func() (string, error)
}

type targetKey struct{}

// WithTarget returns a context that passes t to a gate.
func WithTarget(ctx context.Context, t Target) context.Context {
	return context.WithValue(ctx, targetKey{}, t)
}

// TargetOf returns the Target in a gate's context. There is none in the calls of the gate after the master has accepted
// the subscription.
func TargetOf(ctx context.Context) (t Target, found bool) {
	t, found = ctx.Value(targetKey{}).(Target)
	return t, found
}
