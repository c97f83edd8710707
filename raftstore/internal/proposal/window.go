package proposal

import (
	"context"
	"runtime"

	"golang.org/x/sync/semaphore"
)

const (
	// windowBytes limits the encoded commands that wait for their results.
	windowBytes = 64 << 20
	// commandCost is what a command counts besides its own bytes. It limits small commands to about 16,000.
	commandCost = 4 << 10
)

// Window bounds the memory of the commands that a node's callers have encoded. Other callers wait in order, and encode
// nothing until it is their turn.
type Window struct {
	encoders chan struct{} // has a value for each caller that is encoding, or waiting for room afterward
	room     *semaphore.Weighted
}

// NewWindow returns an empty window.
func NewWindow() *Window {
	return &Window{encoders: make(chan struct{}, 2*runtime.GOMAXPROCS(0)), room: semaphore.NewWeighted(windowBytes)}
}

// Acquire calls encode, and waits for room for the commands whose size it returns. The caller must pass that room to Leave.
// Enter fails only if it has to wait and ctx ends.
func (w *Window) Acquire(ctx context.Context, encode func() Size) (room int64, err error) {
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
	room = min(int64(size.Bytes)+int64(size.Commands)*(commandCost-MaxCommandOverhead), windowBytes)
	if w.room.TryAcquire(room) {
		return room, nil
	}
	return room, w.room.Acquire(ctx, room)
}

// Release frees the room of commands that have ended.
func (w *Window) Release(room int64) { w.room.Release(room) }
