package raftnode

import (
	"context"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Gate counts running calls and can be closed to new ones.
type Gate struct {
	mu     sync.Mutex
	n      int
	closed bool
	Idle   chan struct{}
	Ctx    context.Context // ends when the gate closes
	cancel context.CancelFunc
}

func (g *Gate) init() {
	g.Idle = make(chan struct{})
	g.Ctx, g.cancel = context.WithCancel(context.Background())
}

// WhileOpen returns a context for a call that is too long for a shutdown to wait for. It ends, with the cause
// errs.ErrClosed, when the gate closes.
func (g *Gate) WhileOpen(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(g.Ctx, func() { cancel(errs.ErrClosed) })
	return ctx, func() { stop(); cancel(nil) }
}

// Enter registers a call, which must end with Leave. It returns false if the gate is closed.
func (g *Gate) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.n++
	return true
}

// Reenter enters the gate even if it is closed, on behalf of a caller that is already inside but may leave
// first. It needs a matching Leave.
func (g *Gate) Reenter() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.n++
}

// Leave ends a call.
func (g *Gate) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.n--; g.closed && g.n == 0 {
		close(g.Idle)
	}
}

// Close refuses new calls; Idle is closed once the last one has left.
func (g *Gate) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.closed = true
		g.cancel()
		if g.n == 0 {
			close(g.Idle)
		}
	}
}

// Running returns the number of calls that are inside.
func (g *Gate) Running() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.n
}
