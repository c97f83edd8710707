package raftnode

import (
	"context"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Gate counts the calls that are in progress, and can be closed to new ones. Its owner closes it and waits for Idle before
// it tears down what those calls use. A closed Gate never opens again.
type Gate struct {
	mu      sync.Mutex // guards running and closed
	running int
	closed  bool
	Idle    chan struct{}   // closed once the gate is closed and the last call has left
	Ctx     context.Context // ends when the gate closes
	cancel  context.CancelFunc
}

// init opens the gate. The zero value is not usable.
func (g *Gate) init() {
	g.Idle = make(chan struct{})
	g.Ctx, g.cancel = context.WithCancel(context.Background())
}

// WhileOpen derives a context for a call that is too long for a shutdown to wait for. The context also ends when the gate
// closes, with the cause errs.ErrClosed.
func (g *Gate) WhileOpen(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(g.Ctx, func() { cancel(errs.ErrClosed) })
	return ctx, func() { stop(); cancel(nil) }
}

// Enter registers a call, which must end with Leave. If the gate is closed, it registers nothing and returns false.
func (g *Gate) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.running++
	return true
}

// Reenter is like Enter, but succeeds even if the gate is closed. It is for work that may outlast the call that started it.
// That call must still be inside the gate, or else Idle might already be closed.
func (g *Gate) Reenter() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running++
}

// Go runs f in a new goroutine, which counts as a call unless Idle is closed already. It may be called at any time, whereas a
// sync.WaitGroup must not grow from zero while someone waits for it.
func (g *Gate) Go(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed && g.running == 0 {
		go f()
		return
	}
	g.running++
	go func() {
		defer g.Leave()
		f()
	}()
}

// Leave ends a call that Enter, Reenter or Go has registered.
func (g *Gate) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	if g.closed && g.running == 0 {
		close(g.Idle)
	}
}

// Close rejects new calls and cancels Ctx. It does not wait for the running calls, and may be repeated.
func (g *Gate) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.closed = true
		g.cancel()
		if g.running == 0 {
			close(g.Idle)
		}
	}
}

// Running returns the number of calls in progress.
func (g *Gate) Running() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.running
}
