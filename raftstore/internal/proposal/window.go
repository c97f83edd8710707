package proposal

import (
	"context"
	"runtime"

	"golang.org/x/sync/semaphore"
)

const (
	// windowBytes is the capacity of a Window.
	windowBytes = 64 << 20
	// commandCost is how many bytes a command is charged besides its own. It limits small commands to about 16,000.
	commandCost = 4 << 10
)

// Window bounds the memory of the commands that a node's callers have encoded, and that are not finished yet.
//
// The size of a command is known only once it is encoded. So a few callers at a time may encode and then wait for space.
// All others wait in order for one of those slots, and encode nothing until it is their turn.
type Window struct {
	encoders chan struct{}       // a semaphore: one value for each caller that is encoding, or waiting for space afterward
	space    *semaphore.Weighted // in bytes
}

// NewWindow returns an empty window.
func NewWindow() *Window {
	return &Window{encoders: make(chan struct{}, 2*runtime.GOMAXPROCS(0)), space: semaphore.NewWeighted(windowBytes)}
}

// Acquire calls encode, and waits for space for the commands whose size it returns. On success, the caller must later pass
// that space to Release. Acquire fails only if it has to wait and ctx ends, and then holds no space.
func (w *Window) Acquire(ctx context.Context, encode func() Size) (space int64, err error) {
	// Try without ctx first, because a select would choose at random between a free slot and an ended context.
	select {
	case w.encoders <- struct{}{}:
	default:
		select {
		case w.encoders <- struct{}{}:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	defer func() { <-w.encoders }()
	size := encode()
	// size.Bytes already includes MaxCommandOverhead for each command. The cap lets even the largest commands into an empty
	// window.
	space = min(int64(size.Bytes)+int64(size.Commands)*(commandCost-MaxCommandOverhead), windowBytes)
	if w.space.TryAcquire(space) {
		return space, nil
	}
	return space, w.space.Acquire(ctx, space)
}

// Release frees space that Acquire has returned.
func (w *Window) Release(space int64) { w.space.Release(space) }
