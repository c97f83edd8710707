package remote

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/httpwire"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/roundtrip"
)

const (
	// defaultTimeout limits a call whose context has no deadline.
	defaultTimeout = 30 * time.Second
	// maxMargin limits the time that is set aside for a node to report that it has executed nothing; see margin.
	maxMargin = 500 * time.Millisecond
	// maxDoublings limits how often Config.AttemptTimeout doubles, which it does after each round in which all nodes
	// fail.
	maxDoublings = 3
)

// call is one request of any route, which is tried on one node after another. Only the caller's goroutine uses it. The
// types command and stream extend it for a Kind and a Watch.
type call struct {
	*Client
	route, name string      // the type of the route, such as httpwire.RouteKind, and its name
	body        []byte      // the encoded arguments
	types       *routeTypes // the client's types for the route

	uncertain  bool   // an attempt may have executed the command
	readCursor Cursor // the cursor in the latest response, which a query returns even if that or a later attempt fails
}

// prepare checks the route's name, and encodes the arguments to which args points. result points to a value of the type of
// the results or events.
func (c *call) prepare(args, result any) *httpwire.Failure {
	c.types = c.typesOf(c.name, args, result)
	err := c.types.nameErr
	if err == nil {
		c.body, err = roundtrip.CodecFor(reflect.TypeOf(args).Elem()).EncodeMessage(args)
	}
	if err != nil {
		return httpwire.InvalidRequest.Errorf("cannot send %q: %v", c.name, err)
	}
	return nil
}

// decodeSimple is a fast path for json.Unmarshal of a line into a zero value; see roundtrip.Codec.DecodeSimple.
func decodeSimple(line []byte, into any) bool {
	return roundtrip.CodecFor(reflect.TypeOf(into).Elem()).DecodeSimple(bytes.TrimSuffix(line, []byte("\n")), into)
}

// withDefaultTimeout limits ctx to defaultTimeout, unless it has a deadline.
func withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

// margin returns how much of the available time to set aside, so that a node's response can arrive before the client
// gives up.
func margin(available time.Duration) time.Duration { return min(max(available, 0)/10, maxMargin) }

// retry calls try for each server in turn, in rounds with a backoff between them. It returns nil when an attempt
// succeeds, or a failure if retrying cannot help or ctx ends. In the latter case, it also returns the error of ctx.
func (c *call) retry(ctx context.Context, try func(attempt) *httpwire.Failure) (_ *httpwire.Failure, ctxErr error) {
	// An attempt that is cut off has an unknown outcome. So nodes are asked to give up a little before ctx ends, and can still
	// report that they have executed nothing.
	deadline, limited := ctx.Deadline()
	if limited {
		deadline = deadline.Add(-margin(time.Until(deadline)))
	}
	mayTry := func() bool { return ctx.Err() == nil && (!limited || time.Now().Before(deadline)) }
	failures := make([]*httpwire.Failure, len(c.servers))
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	for first := int(c.current.Load()); mayTry(); backoff.Wait(ctx) {
		for i := 0; i < len(c.servers) && mayTry(); i++ {
			server := (first + i) % len(c.servers)
			f := try(attempt{
				call: c, server: server, timeout: c.attemptTimeout << min(backoff.Attempt, maxDoublings), deadline: deadline,
			})
			if f == nil || isFinal(f) {
				return f, nil
			}
			failures[server] = f
			if !errors.Is(ctx.Err(), context.Canceled) { // a canceled call says nothing about the server
				c.skipServer(server)
			}
			retry.Sleep(ctx, f.RetryAfter)
		}
		if rejection := c.commonRejection(failures); rejection != nil {
			return rejection, nil
		}
	}
	// Wait out the margin, so that the call returns only once ctx has ended. A caller that loops until then would
	// otherwise spin.
	<-ctx.Done()
	reasons := []string{ctx.Err().Error()}
	for server, f := range failures {
		if f != nil {
			reasons = append(reasons, c.servers[server]+": "+f.Text)
		}
	}
	return httpwire.Unavailable.Errorf("no node has served %q: %s", c.name, strings.Join(reasons, "; ")), ctx.Err()
}

// isFinal reports whether every node would respond with the same failure, so that trying another is pointless.
func isFinal(f *httpwire.Failure) bool {
	switch f.Code {
	case httpwire.Rejected.Code, httpwire.ResultLost.Code, httpwire.KeyForgotten.Code,
		httpwire.InvalidKey.Code, httpwire.TooLarge.Code, httpwire.Denied.Code:
		return true
	}
	return false
}

// commonRejection returns a failure that waiting won't fix if at least half of the nodes have responded with one, and
// otherwise nil. A single node may just run an earlier release, or have a shorter history. While the outcome is
// uncertain, all nodes must reject the call, because any one of them could still settle it. failures has the latest
// failure of each server.
func (c *call) commonRejection(failures []*httpwire.Failure) *httpwire.Failure {
	var rejections []*httpwire.Failure
	for _, f := range failures {
		if f != nil && f.Code != httpwire.Unavailable.Code && f.Code != httpwire.OutcomeUnknown.Code {
			rejections = append(rejections, f)
		}
	}
	allRejected := len(rejections) == len(failures)
	atLeastHalf := 2*len(rejections) >= len(failures)
	if !allRejected && (c.uncertain || !atLeastHalf) {
		return nil
	}
	// Prefer TooFarBehind, on which the caller can act.
	if i := slices.IndexFunc(rejections, func(f *httpwire.Failure) bool { return f.Code == httpwire.TooFarBehind.Code }); i >= 0 {
		return rejections[i]
	}
	return rejections[0]
}
