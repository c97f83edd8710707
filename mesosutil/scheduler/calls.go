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

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// maxRefuse is the longest offer filter that Mesos accepts.
const maxRefuse = 365 * 24 * time.Hour

// Task names a task to reconcile. AgentID may be "" if unknown; with it, Mesos
// can answer for a task whose agent is still re-registering.
type Task struct{ TaskID, AgentID string }

// Every call waits until the master has accepted it (HTTP 202). That means only
// that it is valid; results arrive as events. A failed call returns a
// *CallError. Sequential calls arrive in order, concurrent ones in any order.
// Lists of more than 4 MiB are split into several calls, except the tasks of an
// ACCEPT. A call of more than 64 MiB is not sent, and fails with ErrCallRejected.

// Accept launches tasks on offers, all from one agent. Mesos withholds the
// unused resources for the given time. A negative refuse means Mesos' default
// (5 s), and anything above 365 days counts as 365 days. Commit the intent to
// launch a task first. Without tasks, the offers are declined.
func (d *Client) Accept(ctx context.Context, offerIDs []string, tasks []mesos.TaskInfo, refuse time.Duration) error {
	if len(tasks) == 0 {
		return d.Decline(ctx, offerIDs, refuse)
	}
	return d.AcceptOperations(ctx, offerIDs, []mesos.Offer_Operation{calls.OpLaunch(tasks...)}, refuse)
}

// AcceptOperations is Accept for any operations, for example RESERVE before
// LAUNCH. If an offer is no longer held or is being used by another call,
// nothing is sent and the error is ErrStaleOffer. After a failed call, the
// offers are still held.
func (d *Client) AcceptOperations(ctx context.Context, offerIDs []string, operations []mesos.Offer_Operation, refuse time.Duration) error {
	call := calls.Accept(calls.OfferOperations(operations).WithOffers(offers(offerIDs)...)).With(refuseFor(refuse))
	s, err := d.begin(func(s *subscription) string {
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
	return d.finish(ctx, s, call, offerIDs)
}

// Decline returns offers for the given time (see Accept for its range). It
// ignores offers that are no longer held, and sends nothing if none are left.
func (d *Client) Decline(ctx context.Context, offerIDs []string, refuse time.Duration) error {
	return inBatches(offerIDs, textSize, func(ids []string) error { return d.decline(ctx, ids, refuse) })
}

func (d *Client) decline(ctx context.Context, offerIDs []string, refuse time.Duration) error {
	var held []string
	d.mu.Lock()
	if s := d.live(); s != nil {
		held = slices.DeleteFunc(slices.Clone(offerIDs), func(id string) bool { return s.offers[id] != offerHeld })
	}
	d.mu.Unlock()
	if len(held) == 0 {
		return nil
	}
	call := calls.Decline(offers(held)...).With(refuseFor(refuse))
	s, err := d.begin(nil, held, call)
	if err != nil {
		return err
	}
	return d.finish(ctx, s, call, held)
}

// AcceptInverse agrees to return the resources of inverse offers. While the framework
// uses some of them, Mesos asks again after refuse.
func (d *Client) AcceptInverse(ctx context.Context, offerIDs []string, refuse time.Duration) error {
	return inBatches(offerIDs, textSize, func(ids []string) error {
		return d.send(ctx, calls.AcceptInverseOffers(offers(ids)...).With(refuseFor(refuse)))
	})
}

// DeclineInverse refuses to return the resources of inverse offers. Mesos asks again
// after refuse.
func (d *Client) DeclineInverse(ctx context.Context, offerIDs []string, refuse time.Duration) error {
	return inBatches(offerIDs, textSize, func(ids []string) error {
		return d.send(ctx, calls.DeclineInverseOffers(offers(ids)...).With(refuseFor(refuse)))
	})
}

// Kill asks Mesos to kill a task; agentID may be "". grace, if given, overrides the
// task's own kill policy: it is the time between SIGTERM and SIGKILL. Mesos
// forgets a kill that does not reach the agent, so repeat it until a terminal
// status arrives. For an unknown task, Mesos reports TASK_LOST or, to a
// PARTITION_AWARE framework, TASK_UNKNOWN or TASK_GONE.
func (d *Client) Kill(ctx context.Context, taskID, agentID string, grace *time.Duration) error {
	call := calls.Kill(taskID, agentID)
	if grace != nil {
		call.Kill.KillPolicy = &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: max(0, grace.Nanoseconds())}}
	}
	return d.send(ctx, call)
}

// Acknowledge confirms a status update. The agent then forgets it and sends the
// task's next one. Updates without a UUID need no acknowledgement, so nothing
// is sent for them. Commit the status first.
func (d *Client) Acknowledge(ctx context.Context, agentID, taskID string, uuid []byte) error {
	if len(uuid) == 0 {
		return nil
	}
	return d.send(ctx, calls.Acknowledge(agentID, taskID, uuid))
}

// Reconcile asks for the current status of the given tasks (explicit) or, if
// tasks is nil, of all tasks of this framework (implicit). An empty, non-nil
// list sends nothing. The results are updates without a UUID.
func (d *Client) Reconcile(ctx context.Context, tasks []Task) error {
	if tasks != nil && len(tasks) == 0 {
		return nil
	}
	size := func(t Task) int { return len(t.TaskID) + len(t.AgentID) }
	return inBatches(tasks, size, func(tasks []Task) error { return d.reconcile(ctx, tasks) })
}

func (d *Client) reconcile(ctx context.Context, tasks []Task) error {
	call := calls.Reconcile()
	for _, t := range tasks {
		entry := scheduler.Call_Reconcile_Task{TaskID: mesos.TaskID{Value: t.TaskID}}
		if t.AgentID != "" {
			entry.AgentID = &mesos.AgentID{Value: t.AgentID}
		}
		call.Reconcile.Tasks = append(call.Reconcile.Tasks, entry)
	}
	return d.send(ctx, call)
}

// Revive removes all filters and asks for offers again, for these roles or for
// all roles of the framework.
func (d *Client) Revive(ctx context.Context, roles ...string) error {
	if len(roles) == 0 {
		return d.send(ctx, calls.Revive())
	}
	return d.send(ctx, calls.ReviveWith(roles))
}

// Suppress stops offers for these roles, or for all roles of the framework,
// until Revive or the next subscription.
func (d *Client) Suppress(ctx context.Context, roles ...string) error {
	if len(roles) == 0 {
		return d.send(ctx, calls.Suppress())
	}
	return d.send(ctx, calls.SuppressWith(roles))
}

// Message sends data to an executor, at most once and without confirmation.
func (d *Client) Message(ctx context.Context, agentID, executorID string, data []byte) error {
	return d.send(ctx, calls.Message(agentID, executorID, data))
}

// Shutdown shuts down an executor and kills all its tasks.
func (d *Client) Shutdown(ctx context.Context, executorID, agentID string) error {
	return d.send(ctx, calls.Shutdown(executorID, agentID))
}

// Teardown permanently removes the framework from Mesos and kills all its tasks;
// Run then returns nil. If the response is lost, Run repeats the call. To keep the
// tasks running, cancel Run's context instead.
func (d *Client) Teardown(ctx context.Context) error {
	d.teardown.Lock()
	defer d.teardown.Unlock()
	call := &scheduler.Call{Type: scheduler.Call_TEARDOWN}
	s, err := d.begin(nil, nil, call)
	if err != nil {
		return err
	}
	err = d.finish(ctx, s, call, nil)
	var failed *mesosutil.CallError
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err == nil:
		d.tornDown = teardownDone
		s.cancel(errTornDown)
	case errors.As(err, &failed) && !failed.NoEffect():
		d.tornDown = teardownSent
	}
	return err
}

func (d *Client) send(ctx context.Context, call *scheduler.Call) error {
	s, err := d.begin(nil, nil, call)
	if err != nil {
		return err
	}
	return d.finish(ctx, s, call, nil)
}

// begin ties a call to the current subscription and reserves the offers it
// uses. stale, if given, returns an offer that makes the call invalid. Each
// success must be followed by finish.
func (d *Client) begin(stale func(*subscription) string, take []string, call *scheduler.Call) (*subscription, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.live()
	if s == nil {
		return nil, d.refused(call, mesosutil.ErrNotSubscribed, "")
	}
	if stale != nil {
		if id := stale(s); id != "" {
			return nil, d.refused(call, mesosutil.ErrStaleOffer, id)
		}
	}
	for _, id := range take {
		s.offers[id] = offerInCall
	}
	call.FrameworkID = &mesos.FrameworkID{Value: d.frameworkID}
	d.inFlight.Add(1)
	return s, nil
}

func (d *Client) refused(call *scheduler.Call, kind error, detail string) error {
	d.metrics.calls.WithLabelValues(call.Type.String(), callOutcome(kind)).Inc()
	return &mesosutil.CallError{Call: call.Type.String(), Kind: kind, Detail: detail}
}

// finish sends the call. Afterwards, the offers reserved by begin are used up
// or, if the call failed and they were not rescinded meanwhile, held again.
func (d *Client) finish(ctx context.Context, s *subscription, call *scheduler.Call, taken []string) error {
	defer d.inFlight.Done()
	began := time.Now()
	err := d.post(ctx, s, call)
	d.metrics.observeCall(call.Type.String(), began, err)
	if err != nil {
		d.log.Debug("call failed", "err", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range taken {
		switch {
		case err == nil:
			// This frees memory; offerInCall already prevents a second use.
			delete(s.offers, id)
		case s.offers[id] == offerInCall:
			s.offers[id] = offerHeld
		}
	}
	if len(s.offers) == 0 && len(taken) > 0 {
		s.offers = make(map[string]offerUse) // a map never shrinks
	}
	d.updateGauges()
	return err
}

// post sends the call with the stream ID of s, so the master rejects it if
// another subscription has begun since.
func (d *Client) post(ctx context.Context, s *subscription, call *scheduler.Call) error {
	ctx, cancel := context.WithTimeout(ctx, mesossize.Timeout(d.cfg.CallTimeout, call.Size()))
	defer cancel()
	defer context.AfterFunc(s.run, cancel)()
	failure := &mesosutil.CallError{Call: call.Type.String()}
	var sent atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }})
	req, err := d.masters.request(traced, s.endpoint, s.streamID, call)
	if err != nil {
		failure.Kind, failure.Err = mesosutil.ErrCallRejected, err
		return failure
	}
	resp, err := d.masters.http.Do(req)
	if err != nil {
		failure.Kind, failure.Err = mesosutil.ErrMasterGone, err
		if sent.Load() {
			failure.Kind = mesosutil.ErrCallOutcomeUnknown
		}
		return failure
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusAccepted || resp.StatusCode == http.StatusOK {
		_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, wire.MaxErrorText)) // to reuse the connection
		return nil
	}
	failure.Status, failure.Detail = resp.StatusCode, wire.ErrorText(resp.Body)
	failure.Kind = callKind(resp.StatusCode, failure.Detail)
	return failure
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

func textSize(s string) int { return len(s) }

func offers(ids []string) []mesos.OfferID {
	out := make([]mesos.OfferID, len(ids))
	for i, id := range ids {
		out[i].Value = id
	}
	return out
}

func refuseFor(d time.Duration) scheduler.CallOpt {
	if d < 0 {
		return func(*scheduler.Call) {}
	}
	return calls.RefuseSeconds(min(d, maxRefuse))
}
