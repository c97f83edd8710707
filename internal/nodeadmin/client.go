package nodeadmin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Protocol is how the nodes of one front end are called. The exit code of an error says what has become of the request:
// console.ExitUnavailable if it was not executed but may succeed later, console.ExitUnknown if it may have changed
// something, and console.ExitFailed if it was refused.
type Protocol interface {
	// FetchStatus asks one server for its status, once.
	FetchStatus(ctx context.Context, server string) (Status, error)
	// Send sends a request to the first of servers, and returns the body of the response. It may turn to the others as long
	// as the request has certainly not been executed.
	Send(ctx context.Context, servers []string, op *Operation, r Request) (response []byte, err error)
	// ReadStatus and ReadVerification decode the responses whose JSON depends on the front end.
	ReadStatus(response []byte) (Status, error)
	ReadVerification(response []byte) (raftstore.Verification, error)
}

// Status is what a server reports about its cluster. Its JSON is that of its front end.
type Status interface {
	View() View
	// Print writes a table of the members to out, and any remarks to messages.
	Print(out, messages io.Writer) error
}

// Client calls the nodes of a cluster. Before each attempt, it asks all servers for their status, and chooses the best one.
// It never sends a request to a server that has not responded, because that may belong to another cluster.
type Client struct {
	Protocol
	Servers []string
	// Wait is how long to keep trying.
	Wait time.Duration
	// IsHopeless reports whether waiting is of no use, although err has console.ExitUnavailable. Optional.
	IsHopeless func(err error) bool
}

// Do executes an operation, and returns the response. It repeats the request only if that was certainly not executed,
// and nothing has been written to r.Out, which could not be taken back.
func (c Client) Do(ctx context.Context, op *Operation, r Request) (response []byte, err error) {
	out := &trackingWriter{w: r.Out}
	r.Out = out
	err = c.retry(ctx, func() (again bool, err error) {
		responses, again, err := c.survey(ctx)
		if err != nil {
			return again, err
		}
		if err := responses[0].CheckServes(); err != nil && !op.DuringOutage {
			return true, err
		}
		if op == Restore && !r.AllowUnpaused && !responses[0].Status.View().CanPause {
			return false, errCannotPause
		}
		response, err = c.Send(ctx, ServersOf(responses), op, r)
		return c.isTransient(err) && !out.written, err
	})
	return response, err
}

// Await asks the servers for their status until some respond and those responses pass check, which may be nil. It returns the
// latest responses, with the best first, even if they don't pass.
func (c Client) Await(ctx context.Context, check func([]Response) error) (responses []Response, err error) {
	err = c.retry(ctx, func() (bool, error) {
		latest, again, err := c.survey(ctx)
		if ctx.Err() == nil || responses == nil { // an attempt that the timeout has cut off says less than the previous one
			responses = latest
		}
		if responses == nil || check == nil {
			return again, err
		}
		return true, check(responses)
	})
	return responses, err
}

// survey asks each server for its status once, as Choose does. If none responds, it says whether to try again.
func (c Client) survey(ctx context.Context) (_ []Response, again bool, _ error) {
	responses, failures, err := Choose(ctx, c.Servers, c.FetchStatus)
	if err != nil || len(responses) > 0 {
		return responses, false, err
	}
	if err := Refusal(failures); err != nil {
		return nil, false, err
	}
	if !slices.ContainsFunc(failures, c.isTransient) {
		return nil, false, failures[0]
	}
	return nil, true, fmt.Errorf("no server is available: %w", errors.Join(failures...))
}

// Refusal returns the first of the failures that is not due to an outage, such as a wrong token, or nil.
func Refusal(failures []error) error {
	for _, err := range failures {
		if err != nil && console.ExitCode(err) != console.ExitUnavailable {
			return err
		}
	}
	return nil
}

// isTransient reports whether a request that has failed with err was not executed, and may succeed later.
func (c Client) isTransient(err error) bool {
	return console.ExitCode(err) == console.ExitUnavailable && (c.IsHopeless == nil || !c.IsHopeless(err))
}

// retry calls try until it succeeds or declines another attempt, c.Wait has passed, or ctx ends. It returns the last error.
func (c Client) retry(ctx context.Context, try func() (again bool, err error)) error {
	const delay = 200 * time.Millisecond
	for deadline := time.Now().Add(c.Wait); ; {
		again, err := try()
		if err == nil || !again || time.Now().After(deadline) || !retry.Sleep(ctx, delay) {
			return err
		}
	}
}

// trackingWriter records whether anything has been written.
type trackingWriter struct {
	w       io.Writer
	written bool
}

func (t *trackingWriter) Write(p []byte) (int, error) {
	t.written = t.written || len(p) > 0
	return t.w.Write(p)
}
