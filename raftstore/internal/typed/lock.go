package typed

import (
	"context"
	"math"

	"golang.org/x/sync/semaphore"
)

// stateLock is like a sync.RWMutex, but callers of Acquire can give up.
type stateLock struct{ *semaphore.Weighted }

// The weights for Acquire.
const (
	shared    = 1
	exclusive = math.MaxInt32
)

func newStateLock() stateLock { return stateLock{semaphore.NewWeighted(exclusive)} }

// Acquire cannot fail with a context that never ends.

func (l stateLock) Lock()    { _ = l.Acquire(context.Background(), exclusive) }
func (l stateLock) Unlock()  { l.Release(exclusive) }
func (l stateLock) RLock()   { _ = l.Acquire(context.Background(), shared) }
func (l stateLock) RUnlock() { l.Release(shared) }
