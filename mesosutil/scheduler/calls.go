package scheduler

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler/calls"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// maxRefuseDuration is the longest offer filter that Mesos accepts.
const maxRefuseDuration = 365 * 24 * time.Hour

// Task names a task to reconcile. AgentID may be "" if unknown; with it, Mesos
// can answer for a task whose agent is still re-registering.
type Task struct{ TaskID, AgentID string }

// Every call waits until the master has accepted it (HTTP 202). That means only
// that it is valid; results arrive as events. A failed call returns a
// *mesosutil.CallError. Sequential calls arrive in order, concurrent ones in any order.
// Lists of more than 4 MiB are split into several calls, except the tasks of an
// ACCEPT. A call of more than 64 MiB is not sent, and fails with ErrCallRejected.

// Accept launches tasks on offers, all from one agent. Mesos withholds the
// unused resources for the given time. A negative refuse means Mesos' default
// (5 s), and anything above 365 days counts as 365 days. Commit the intent to
// launch a task first. Without tasks, the offers are declined.
func (c *Client) Accept(ctx context.Context, offerIDs []string, tasks []mesos.TaskInfo, refuse time.Duration) error {
	if len(tasks) == 0 {
		return c.Decline(ctx, offerIDs, refuse)
	}
	return c.AcceptOperations(ctx, offerIDs, []mesos.Offer_Operation{calls.OpLaunch(tasks...)}, refuse)
}

// AcceptOperations is Accept for any operations, for example RESERVE before
// LAUNCH. If an offer is no longer held or is being used by another call,
// nothing is sent and the error is ErrStaleOffer. After a failed call, the
// offers are still held.
func (c *Client) AcceptOperations(ctx context.Context, offerIDs []string, operations []mesos.Offer_Operation, refuse time.Duration) error {
	call := calls.Accept(calls.OfferOperations(operations).WithOffers(toOfferIDs(offerIDs)...)).With(refuseFilter(refuse))
	// The function rejects the call unless there is at least one offer and all are still held.
	s, err := c.beginCall(func(s *subscription) string {
		if len(offerIDs) == 0 {
			return "no offers given"
		}
		for _, id := range offerIDs {
			if s.offers[id] != offerHeld {
				return id
			}
		}
		return ""
	}, offerIDs, call)
	if err != nil {
		return err
	}
	return c.finishCall(ctx, s, call, offerIDs)
}

// Decline returns offers for the given time (see Accept for its range). It
// ignores offers that are no longer held, and sends nothing if none are left.
func (c *Client) Decline(ctx context.Context, offerIDs []string, refuse time.Duration) error {
	return inBatches(offerIDs, textSize, func(ids []string) error { return c.decline(ctx, ids, refuse) })
}

// decline sends one DECLINE for those of offerIDs that are still held.
func (c *Client) decline(ctx context.Context, offerIDs []string, refuse time.Duration) error {
	var held []string
	c.mu.Lock()
	if s := c.activeSubscription(); s != nil {
		held = slices.DeleteFunc(slices.Clone(offerIDs), func(id string) bool { return s.offers[id] != offerHeld })
	}
	c.mu.Unlock()
	if len(held) == 0 {
		return nil
	}
	call := calls.Decline(toOfferIDs(held)...).With(refuseFilter(refuse))
	s, err := c.beginCall(nil, held, call)
	if err != nil {
		return err
	}
	return c.finishCall(ctx, s, call, held)
}

// AcceptInverse agrees to return the resources of inverse offers. While the framework
// uses some of them, Mesos asks again after refuse.
func (c *Client) AcceptInverse(ctx context.Context, offerIDs []string, refuse time.Duration) error {
	return inBatches(offerIDs, textSize, func(ids []string) error {
		return c.send(ctx, calls.AcceptInverseOffers(toOfferIDs(ids)...).With(refuseFilter(refuse)))
	})
}

// DeclineInverse refuses to return the resources of inverse offers. Mesos asks again
// after refuse.
func (c *Client) DeclineInverse(ctx context.Context, offerIDs []string, refuse time.Duration) error {
	return inBatches(offerIDs, textSize, func(ids []string) error {
		return c.send(ctx, calls.DeclineInverseOffers(toOfferIDs(ids)...).With(refuseFilter(refuse)))
	})
}

// Kill asks Mesos to kill a task; agentID may be "". grace, if given, overrides the
// task's own kill policy: it is the time between SIGTERM and SIGKILL. Mesos
// forgets a kill that does not reach the agent, so repeat it until a terminal
// status arrives. For an unknown task, Mesos reports TASK_LOST or, to a
// PARTITION_AWARE framework, TASK_UNKNOWN or TASK_GONE.
func (c *Client) Kill(ctx context.Context, taskID, agentID string, grace *time.Duration) error {
	call := calls.Kill(taskID, agentID)
	if grace != nil {
		call.Kill.KillPolicy = &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: max(0, grace.Nanoseconds())}}
	}
	return c.send(ctx, call)
}

// Acknowledge confirms a status update. The agent then forgets it and sends the
// task's next one. Updates without a UUID need no acknowledgement, so nothing
// is sent for them. Commit the status first.
func (c *Client) Acknowledge(ctx context.Context, agentID, taskID string, uuid []byte) error {
	if len(uuid) == 0 {
		return nil
	}
	return c.send(ctx, calls.Acknowledge(agentID, taskID, uuid))
}

// Reconcile asks for the current status of the given tasks (explicit) or, if
// tasks is nil, of all tasks of this framework (implicit). An empty, non-nil
// list sends nothing. The results are updates without a UUID.
func (c *Client) Reconcile(ctx context.Context, tasks []Task) error {
	if tasks != nil && len(tasks) == 0 {
		return nil
	}
	size := func(t Task) int { return len(t.TaskID) + len(t.AgentID) }
	return inBatches(tasks, size, func(tasks []Task) error { return c.reconcile(ctx, tasks) })
}

// reconcile sends one RECONCILE for tasks.
func (c *Client) reconcile(ctx context.Context, tasks []Task) error {
	call := calls.Reconcile()
	for _, t := range tasks {
		entry := scheduler.Call_Reconcile_Task{TaskID: mesos.TaskID{Value: t.TaskID}}
		if t.AgentID != "" {
			entry.AgentID = &mesos.AgentID{Value: t.AgentID}
		}
		call.Reconcile.Tasks = append(call.Reconcile.Tasks, entry)
	}
	return c.send(ctx, call)
}

// Revive removes all filters and asks for offers again, for these roles or for
// all roles of the framework.
func (c *Client) Revive(ctx context.Context, roles ...string) error {
	if len(roles) == 0 {
		return c.send(ctx, calls.Revive())
	}
	return c.send(ctx, calls.ReviveWith(roles))
}

// Suppress stops offers for these roles, or for all roles of the framework,
// until Revive or the next subscription.
func (c *Client) Suppress(ctx context.Context, roles ...string) error {
	if len(roles) == 0 {
		return c.send(ctx, calls.Suppress())
	}
	return c.send(ctx, calls.SuppressWith(roles))
}

// Message sends data to an executor, at most once and without confirmation.
func (c *Client) Message(ctx context.Context, agentID, executorID string, data []byte) error {
	return c.send(ctx, calls.Message(agentID, executorID, data))
}

// Shutdown shuts down an executor and kills all its tasks.
func (c *Client) Shutdown(ctx context.Context, executorID, agentID string) error {
	return c.send(ctx, calls.Shutdown(executorID, agentID))
}

// Teardown permanently removes the framework from Mesos and kills all its tasks;
// Run then returns nil. If the response is lost, Run repeats the call. To keep the
// tasks running, cancel Run's context instead.
func (c *Client) Teardown(ctx context.Context) error {
	c.teardownMu.Lock()
	defer c.teardownMu.Unlock()
	call := &scheduler.Call{Type: scheduler.Call_TEARDOWN}
	s, err := c.beginCall(nil, nil, call)
	if err != nil {
		return err
	}
	err = c.finishCall(ctx, s, call, nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch callErr, ok := errors.AsType[*mesosutil.CallError](err); {
	case err == nil:
		c.teardown = teardownDone
		s.cancel(errTornDown)
	case ok && !callErr.NoEffect():
		c.teardown = teardownSent
	}
	return err
}

// send sends a call that uses no offers on the current subscription.
func (c *Client) send(ctx context.Context, call *scheduler.Call) error {
	s, err := c.beginCall(nil, nil, call)
	if err != nil {
		return err
	}
	return c.finishCall(ctx, s, call, nil)
}

// beginCall ties call to the current subscription, fills in the framework ID, and reserves offerIDs so that no other
// call can use them. findStale may be nil. Otherwise, it runs with c.mu held, and rejects the call by returning the
// detail for ErrStaleOffer, usually an offer's ID. If beginCall succeeds, the caller must call finishCall.
func (c *Client) beginCall(findStale func(*subscription) string, offerIDs []string, call *scheduler.Call) (*subscription, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.activeSubscription()
	if s == nil {
		return nil, c.rejectCall(call, mesosutil.ErrNotSubscribed, "")
	}
	if findStale != nil {
		if detail := findStale(s); detail != "" {
			return nil, c.rejectCall(call, mesosutil.ErrStaleOffer, detail)
		}
	}
	for _, id := range offerIDs {
		s.offers[id] = offerInCall
	}
	call.FrameworkID = &mesos.FrameworkID{Value: c.frameworkID}
	c.inFlight.Add(1)
	return s, nil
}

// rejectCall counts a call that is rejected without being sent, and returns its error.
func (c *Client) rejectCall(call *scheduler.Call, kind error, detail string) error {
	c.metrics.calls.WithLabelValues(call.Type.String(), callOutcome(kind)).Inc()
	return &mesosutil.CallError{Call: call.Type.String(), Kind: kind, Detail: detail}
}

// finishCall sends a call that beginCall has prepared. If the call succeeds, the reserved offers are used up. If it
// fails, they are held again, unless they were rescinded meanwhile.
func (c *Client) finishCall(ctx context.Context, s *subscription, call *scheduler.Call, offerIDs []string) error {
	defer c.inFlight.Done()
	began := time.Now()
	err := c.post(ctx, s, call)
	c.metrics.observeCall(call.Type.String(), began, err)
	if err != nil {
		c.log.Debug("call failed", "err", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range offerIDs {
		switch {
		case err == nil:
			// This frees memory; offerInCall already prevents a second use.
			delete(s.offers, id)
		case s.offers[id] == offerInCall:
			s.offers[id] = offerHeld
		}
	}
	if len(s.offers) == 0 && len(offerIDs) > 0 {
		s.offers = make(map[string]offerState) // a map never shrinks
	}
	c.updateGauges()
	return err
}

// post sends call with the stream ID of s, so that the master rejects the call if another subscription has begun since.
// Every error is a *mesosutil.CallError.
func (c *Client) post(ctx context.Context, s *subscription, call *scheduler.Call) error {
	defer syncutil.Await(ctx)() // a slow master is no reason to replace the caller's leader
	ctx, cancel := context.WithTimeout(ctx, mesossize.Timeout(c.cfg.CallTimeout, call.Size()))
	defer cancel()
	defer context.AfterFunc(s.runCtx, cancel)()
	// A request that fails before its headers are written cannot have had an effect. Afterwards, its outcome is
	// unknown.
	var sent atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }})
	req, err := c.masters.request(traced, s.endpoint, s.streamID, call)
	if err != nil {
		return &mesosutil.CallError{Call: call.Type.String(), Kind: mesosutil.ErrCallRejected, Err: err}
	}
	resp, err := c.masters.http.Do(req)
	switch {
	case err != nil && sent.Load():
		return &mesosutil.CallError{Call: call.Type.String(), Kind: mesosutil.ErrCallOutcomeUnknown, Err: err}
	case err != nil:
		return &mesosutil.CallError{Call: call.Type.String(), Kind: mesosutil.ErrMasterGone, Err: err}
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusAccepted || resp.StatusCode == http.StatusOK {
		_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, wire.MaxErrorText)) // to reuse the connection
		return nil
	}
	status, detail := resp.StatusCode, wire.ErrorText(resp.Body)
	return &mesosutil.CallError{Call: call.Type.String(), Kind: classifyCallResponse(status, detail), Status: status, Detail: detail}
}

// inBatches sends a list in as many calls as its size requires. It stops at the first error.
func inBatches[T any](items []T, size func(T) int, send func([]T) error) error {
	for _, batch := range mesossize.Split(items, size) {
		if err := send(batch); err != nil {
			return err
		}
	}
	return nil
}

// textSize is the size function of inBatches for a list of IDs.
func textSize(s string) int { return len(s) }

func toOfferIDs(ids []string) []mesos.OfferID {
	out := make([]mesos.OfferID, len(ids))
	for i, id := range ids {
		out[i].Value = id
	}
	return out
}

// refuseFilter returns the option that makes Mesos withhold unused resources for d, or for maxRefuseDuration if that is
// shorter. A negative d sets no filter, so Mesos' default applies.
func refuseFilter(d time.Duration) scheduler.CallOpt {
	if d < 0 {
		return func(*scheduler.Call) {}
	}
	return calls.RefuseSeconds(min(d, maxRefuseDuration))
}
