package storetest

import (
	"context"
	"fmt"
	"os"
	"sync"
)

// TB is the part of testing.TB that this package needs.
type TB interface {
	Helper()
	Fatal(args ...any)
	Cleanup(f func())
	TempDir() string
	Context() context.Context
}

// Program is a TB for examples and demonstrations. It panics where a test would
// fail. The zero value is ready to use; call End when done.
type Program struct {
	mu       sync.Mutex
	cleanups []func()
}

// End runs the cleanups, last one first. That includes those that a cleanup registers.
func (p *Program) End() {
	for {
		p.mu.Lock()
		n := len(p.cleanups)
		if n == 0 {
			p.mu.Unlock()
			return
		}
		f := p.cleanups[n-1]
		p.cleanups = p.cleanups[:n-1]
		p.mu.Unlock()
		f()
	}
}

// Helper does nothing.
func (p *Program) Helper() {}

// Fatal panics with the formatted arguments.
func (p *Program) Fatal(args ...any) { panic(fmt.Sprint(args...)) }

// Cleanup registers a function for End to call.
func (p *Program) Cleanup(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cleanups = append(p.cleanups, f)
}

// TempDir creates a directory that End removes.
func (p *Program) TempDir() string {
	dir, err := os.MkdirTemp("", "storetest-")
	if err != nil {
		p.Fatal(err)
	}
	p.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// Context returns a context that is never canceled.
func (p *Program) Context() context.Context { return context.Background() }
