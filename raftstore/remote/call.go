package remote

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

const (
	// defaultTimeout limits a call whose context has no deadline.
	defaultTimeout = 30 * time.Second
	// maxMargin is the most time that is set aside for a node to report that it has executed nothing.
	maxMargin = 500 * time.Millisecond
	// maxDoublings limits the growth of Config.AttemptTimeout.
	maxDoublings = 3
)

// call is a request that is tried on one node after another.
type call struct {
	*Client
	route, name string
	body        []byte

	uncertain  bool          // an attempt may have executed a command
	ended      error         // of the context, if that has ended the call
	pause      time.Duration // that a rate limiter has asked for
	readCursor Cursor        // of the latest response
}

// prepare takes a pointer to the arguments.
func (c *call) prepare(args any) *httpwire.Failure {
	err := httpwire.CheckRouteName(c.name)
	if err == nil {
		c.body, err = roundtrip.CodecFor(reflect.TypeOf(args).Elem()).EncodeMessage(args)
	}
	if err != nil {
		return httpwire.InvalidRequest.Errorf("cannot send %q: %v", c.name, err)
	}
	return nil
}

func withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

func margin(available time.Duration) time.Duration { return min(max(available, 0)/10, maxMargin) }

// withMargin returns a context that ends a little before ctx. An attempt that is cut off has an unknown outcome.
func withMargin(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, deadline.Add(-margin(time.Until(deadline))))
}

// retry makes attempts until one succeeds, another cannot help, or ctx ends.
func (c *call) retry(ctx context.Context, try func(attempt) *httpwire.Failure) *httpwire.Failure {
	trying, cancel := withMargin(ctx)
	defer cancel()
	deadline, _ := trying.Deadline()
	failures := make([]*httpwire.Failure, len(c.servers))
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	for first := int(c.current.Load()); trying.Err() == nil; backoff.Wait(trying) {
		for i := 0; i < len(c.servers) && trying.Err() == nil; i++ {
			server := (first + i) % len(c.servers)
			f := try(attempt{call: c, server: server, timeout: c.attemptTimeout << min(backoff.Attempt, maxDoublings), deadline: deadline})
			if f == nil || isFinal(f) {
				return f
			}
			failures[server] = f
			if !errors.Is(ctx.Err(), context.Canceled) {
				c.leave(server)
			}
			retry.Sleep(trying, c.pause)
			c.pause = 0
		}
		if refusal := c.commonRefusal(failures); refusal != nil {
			return refusal
		}
	}
	<-ctx.Done() // callers may loop until it has ended
	c.ended = ctx.Err()
	reasons := []string{c.ended.Error()}
	for server, f := range failures {
		if f != nil {
			reasons = append(reasons, c.servers[server]+": "+f.Text)
		}
	}
	return httpwire.Unavailable.Errorf("no node has served %q: %s", c.name, strings.Join(reasons, "; "))
}

// isFinal reports whether every node would answer the same.
func isFinal(f *httpwire.Failure) bool {
	switch f.Code {
	case httpwire.Rejected.Code, httpwire.ResultLost.Code, httpwire.KeyForgotten.Code,
		httpwire.InvalidKey.Code, httpwire.TooLarge.Code, httpwire.Denied.Code:
		return true
	}
	return false
}

// commonRefusal returns a failure that waiting won't cure, if half of the nodes have one. A single node may just run an earlier
// release, or have a shorter history. While an outcome is unknown, it is worth waiting for any node.
func (c *call) commonRefusal(failures []*httpwire.Failure) *httpwire.Failure {
	var refusals []*httpwire.Failure
	for _, f := range failures {
		if f != nil && f.Code != httpwire.Unavailable.Code && f.Code != httpwire.OutcomeUnknown.Code {
			refusals = append(refusals, f)
		}
	}
	if len(refusals) < len(failures) && (c.uncertain || 2*len(refusals) < len(failures)) {
		return nil
	}
	behind := slices.IndexFunc(refusals, func(f *httpwire.Failure) bool { return f.Code == httpwire.TooFarBehind.Code })
	return refusals[max(behind, 0)]
}
