package storetest

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// Patience is how long anything may take before the test fails. It is generous, since it only
	// separates what is slow from what never happens.
	Patience = 60 * time.Second
	// pollInterval is the pause between two checks of a condition.
	pollInterval = 5 * time.Millisecond
)

// Ctx returns a context for the test's calls. It expires after Patience.
func (c *Cluster[T]) Ctx() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), Patience)
	c.t.Cleanup(cancel)
	return ctx
}

// Until waits until ok returns true. what describes the condition in the failure
// message.
func (c *Cluster[T]) Until(what string, ok func() bool) {
	c.t.Helper()
	c.Try(what, func(context.Context) error {
		if ok() {
			return nil
		}
		return errNotYet
	})
}

// errNotYet is the error with which a function for Try reports an unmet condition.
var errNotYet = errors.New("not yet")

// Try calls try until it succeeds. what describes the success in the failure
// message, which also includes the last error.
func (c *Cluster[T]) Try(what string, try func(ctx context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), Patience)
	defer cancel()
	began := time.Now()
	for err := try(ctx); err != nil; err = try(ctx) {
		delay := pollInterval
		if c.opts.Loopback != nil { // in virtual time, waiting costs nothing but the checks
			delay = max(pollInterval, time.Since(began)/50)
		}
		select {
		case <-ctx.Done():
			c.t.Fatal(fmt.Sprintf("waited %v for %s: %v", Patience, what, err))
		case <-time.After(delay):
		}
	}
}

// Leader waits for a leader that a majority confirms, and returns it.
func (c *Cluster[T]) Leader() *Node[T] {
	c.t.Helper()
	return c.NextLeader(nil)
}

// NextLeader waits until a node other than last leads.
func (c *Cluster[T]) NextLeader(last *Node[T]) (leader *Node[T]) {
	c.t.Helper()
	c.Try("a leader", func(ctx context.Context) error {
		for _, n := range c.Others(last) {
			if s := n.Store(); s.Status().Ready && s.VerifyLeader(ctx) == nil {
				leader = n
				return nil
			}
		}
		return errNotYet
	})
	return leader
}

// Applied waits until every running node has applied everything that was
// acknowledged before the call.
func (c *Cluster[T]) Applied() {
	c.t.Helper()
	for _, n := range c.Running() {
		c.Try(n.ID+" to catch up", func(ctx context.Context) error {
			_, err := n.Store().Linearize(ctx)
			return err
		})
	}
}
