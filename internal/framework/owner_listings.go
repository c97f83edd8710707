package framework

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
)

const (
	// glanceLimit is how long an ordinary failover waits for the master's list of frameworks.
	glanceLimit = time.Second
	// listLimit is the timeout for a leader that must not subscribe without that list.
	listLimit = 30 * time.Second
	// listingKept is how long a list is shared.
	listingKept = 10 * time.Second
)

// listings lets engines that wait to subscribe at the same time share the master's list of frameworks. Otherwise, each of
// a thousand applications would read about all the others.
type listings struct {
	begun  atomic.Uint64 // the number of reads so far
	latest sync.Map      // from a listingKey to a *listing
}

type listingKey struct {
	viewer frameworklist.Viewer
	limit  time.Duration
}

type listing struct {
	reading    longlock.Mutex
	number     uint64
	frameworks map[string]frameworklist.Framework
	err        error
}

type sharedListings struct{}

// ShareListings returns a context for running many engines.
func ShareListings(ctx context.Context) context.Context {
	return context.WithValue(ctx, sharedListings{}, new(listings))
}

func listingsOf(ctx context.Context) *listings {
	if shared, ok := ctx.Value(sharedListings{}).(*listings); ok {
		return shared
	}
	return new(listings)
}

// read returns the result of a read whose number is higher than after.
func (ls *listings) read(
	ctx context.Context, m frameworklist.Master, limit time.Duration, after uint64,
) (map[string]frameworklist.Framework, error) {
	key := listingKey{m.Viewer, limit}
	entry, known := ls.latest.LoadOrStore(key, new(listing))
	if !known {
		time.AfterFunc(listingKept, func() { ls.latest.Delete(key) })
	}
	l := entry.(*listing)
	if err := l.reading.Acquire(ctx); err != nil {
		return nil, err
	}
	defer l.reading.Unlock()
	if l.number > after {
		return l.frameworks, l.err
	}
	call, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	l.number = ls.begun.Add(1)
	l.frameworks, l.err = m.List(call)
	if ctx.Err() != nil { // the failure says nothing about the master
		l.number = 0
	}
	return l.frameworks, l.err
}
