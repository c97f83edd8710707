package linearizability_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// workload creates clients, and records their operations.
type workload struct {
	t       *testing.T
	history history
	clients int          // the number of clients
	values  atomic.Int64 // the latest value that a command was given
	round   atomic.Int64 // selects the keys
}

// keysOf returns the keys of a round. Each round has its own, which keeps a history short enough to check and to look at.
func keysOf(round int64) []string {
	return []string{fmt.Sprint(round, "a"), fmt.Sprint(round, "b"), fmt.Sprint(round, "c")}
}

func (w *workload) keys() []string { return keysOf(w.round.Load()) }

// client makes one call at a time.
type client struct {
	*workload
	id      int
	servers string
	remote  *remote.Client
}

// newClient returns a client that tries the nodes in the given order.
func (w *workload) newClient(nodes ...*node) *client {
	var urls []string
	for _, n := range nodes {
		urls = append(urls, n.url())
	}
	c := &client{workload: w, id: w.clients, servers: fmt.Sprint(nodes), remote: assert.Must(remote.NewClient(remote.Config{Servers: urls}))}
	w.clients++
	w.t.Cleanup(c.remote.Close)
	return c
}

// do calls the service, and records the operation. It gives a command a new value.
func (c *client) do(ctx context.Context, timeout time.Duration, v verb, args arguments) (found string, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if v != read {
		args.Value = fmt.Sprint(c.values.Add(1))
	}
	o := operation{arguments: args, verb: v, client: c.id, servers: c.servers, call: c.history.now()}
	switch v {
	case read:
		o.found, err = readRoute.Read(ctx, c.remote, args)
	case write:
		o.found, err = writeRoute.Do(ctx, c.remote, args)
	case cas:
		o.found, err = casRoute.Do(ctx, c.remote, args)
	}
	o.end = c.history.now()
	switch {
	case err == nil:
		o.outcome = succeeded
	case v == read, errors.Is(err, remote.ErrNotExecuted):
		o.outcome = notExecuted
	case errors.Is(err, remote.ErrOutcomeUnknown):
		o.outcome = unknown
	default:
		o.outcome = unknown
		c.t.Errorf("%s: got the error %v, want ErrNotExecuted or ErrOutcomeUnknown", v, err)
	}
	c.history.add(o)
	return o.found, err
}

// must is like do, for an operation that has to succeed.
func (c *client) must(v verb, key string) {
	c.t.Helper()
	if _, err := c.do(c.t.Context(), patience, v, arguments{Key: key}); err != nil {
		c.t.Fatalf("%s of key %s at %s: got the error %v, want none", v, key, c.servers, err)
	}
}

// run makes random calls until ctx ends. The timeouts vary widely, so that some calls are abandoned halfway, and others are
// repeated across a change of leader.
func (c *client) run(ctx context.Context, rng sim.RNG) {
	for retry.Sleep(ctx, rng.LogUniform(time.Millisecond, 100*time.Millisecond)) {
		args := arguments{Key: sim.Pick(rng, c.keys()...)}
		timeout := sim.Pick(rng, 5*time.Second, rng.LogUniform(time.Millisecond, time.Second))
		v := sim.Pick(rng, read, write, cas)
		if v == cas {
			args.Expected, _ = c.do(ctx, timeout, read, args) // after an error, it expects the initial value
		}
		_, _ = c.do(ctx, timeout, v, args) // the history has the result
	}
}

// start runs three clients for each node until stop is called. Two of them stay with that node whatever happens to it, and the
// third fails over to the others.
func (w *workload) start(nodes []*node, rng sim.RNG) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	for i, n := range nodes {
		rotated := slices.Concat(nodes[i:], nodes[:i])
		for _, c := range []*client{w.newClient(n), w.newClient(n), w.newClient(rotated...)} {
			rng := rng.Fork()
			running.Go(func() { c.run(ctx, rng) })
		}
	}
	return func() {
		cancel()
		running.Wait()
	}
}
