package frameworklist

import (
	"context"
	"errors"
)

// ErrHidden means that a master has responded, but not with its frameworks. Asking again would not help.
var ErrHidden = errors.New("the Mesos master does not list its frameworks")

// Viewer says who asks which master. Equal viewers get equal lists.
type Viewer struct{ URL, Principal, Secret string }

// Master is the master at which a client is about to subscribe.
type Master struct {
	Viewer Viewer
	// List returns the frameworks by their ids.
	List func(context.Context) (map[string]Framework, error)
}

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
