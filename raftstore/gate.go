package raftstore

import (
	"context"
	"sync"
)

// gate counts running calls and can be closed to new ones.
type gate struct {
	mu     sync.Mutex
	n      int
	closed bool
	idle   chan struct{}
	open   context.Context // ends when the gate closes
	cancel context.CancelFunc
}

func (g *gate) init() {
	g.idle = make(chan struct{})
	g.open, g.cancel = context.WithCancel(context.Background())
}

// whileOpen returns a context for a call that is too long for a shutdown to wait for. It ends, with the cause
// xErrClosed, when the gate closes.
func (g *gate) whileOpen(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(g.open, func() { cancel(xErrClosed) })
	return ctx, func() { stop(); cancel(nil) }
}

func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.n++
	return true
}

// stay enters the gate even if it is closed, on behalf of a caller that is already inside but may leave
// first. It needs a matching leave.
func (g *gate) stay() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.n++
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.n--; g.closed && g.n == 0 {
		close(g.idle)
	}
}

// close refuses new calls; idle is closed once the last one has left.
func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.closed = true
		g.cancel()
		if g.n == 0 {
			close(g.idle)
		}
	}
}

// running returns the number of calls that are inside.
func (g *gate) running() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.n
}
