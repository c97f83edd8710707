package agent

import (
	"context"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/framing"
	"github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/executor/calls"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// subscription is one attempt to subscribe to the agent, from the SUBSCRIBE call to the end of the event stream. The
// goroutine of Client.Run reads the events, and is the only one to use subscribed and shutdown. Once the agent has sent
// SUBSCRIBED, a second goroutine sends the updates in the outbox.
type subscription struct {
	client     *Client
	ctx        context.Context // ends with the subscription; its cause is the reason
	cancel     context.CancelCauseFunc
	subscribed bool           // SUBSCRIBED has arrived
	shutdown   bool           // SHUTDOWN has arrived
	sender     sync.WaitGroup // waits for sendUpdates
}

// run sends SUBSCRIBE, and handles events until the stream ends. It returns the reason, which is never nil, after
// sendUpdates has returned too.
func (s *subscription) run(ctx context.Context) error {
	c := s.client
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	defer s.sender.Wait()
	defer s.cancel(errStreamEnded)
	// This timeout applies until SUBSCRIBED. After that, the agent may be
	// silent for half an hour, and only TCP keep-alives show whether it is
	// alive.
	call := c.subscribeCall()
	subscribeTimer := time.AfterFunc(mesossize.Timeout(c.cfg.CallTimeout, call.Size()), func() { s.cancel(errNoResponse) })
	defer subscribeTimer.Stop()
	resp, err := c.post(s.ctx, call)
	if err != nil {
		return s.cause(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		text := wire.ErrorText(resp.Body)
		return &mesosutil.CallError{Call: "SUBSCRIBE", Kind: classifyResponse(resp.StatusCode, text), Status: resp.StatusCode, Detail: text}
	}
	if got, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); got != c.http.Codec.Type.ContentType() {
		return fmt.Errorf("the response to SUBSCRIBE is %q: is %s a Mesos agent?", got, c.cfg.AgentEndpoint)
	}
	records := wire.NewRecordReader(resp.Body, c.cfg.MaxRecordBytes)
	decoder := c.http.Codec.NewDecoder(encoding.Source(func() framing.Reader { return records }))
	for {
		ev := new(executor.Event)
		if err := decoder.Decode(ev); err != nil {
			return s.cause(err)
		}
		if ev.Type == executor.Event_SUBSCRIBED && ev.Subscribed != nil && !s.subscribed {
			subscribeTimer.Stop()
		}
		if err := s.handleEvent(ev); err != nil {
			return err
		}
	}
}

// cause returns why the stream ended. If the client canceled it, that reason takes precedence over err.
func (s *subscription) cause(err error) error { return wire.StreamError(s.ctx, err, errStreamEnded) }

// subscribeCall builds a SUBSCRIBE with the unacknowledged tasks and updates. The
// agent reads only a task's ID, so the task's data, which may be large, is omitted.
func (c *Client) subscribeCall() *executor.Call {
	c.mu.Lock()
	var tasks []mesos.TaskInfo
	for _, t := range c.unackedTasks {
		tasks = append(tasks, mesos.TaskInfo{Name: t.Name, TaskID: t.TaskID, AgentID: t.AgentID})
	}
	c.mu.Unlock()
	return calls.Subscribe(tasks, c.outbox.takeForSubscribe(c.cfg.RetryInterval))
}

// handleEvent processes one event from the agent. An error ends the subscription.
func (s *subscription) handleEvent(ev *executor.Event) error {
	c := s.client
	switch {
	case ev.Type == executor.Event_SUBSCRIBED && ev.Subscribed != nil && !s.subscribed:
		return s.handleSubscribed(ev.Subscribed)
	case ev.Type == executor.Event_ACKNOWLEDGED && ev.Acknowledged != nil:
		c.mu.Lock()
		delete(c.unackedTasks, ev.Acknowledged.TaskID.Value)
		c.mu.Unlock()
		c.outbox.acknowledge(ev.Acknowledged.UUID)
		return nil
	case ev.Type == executor.Event_LAUNCH && ev.Launch != nil:
		c.mu.Lock()
		c.unackedTasks[ev.Launch.Task.TaskID.Value] = ev.Launch.Task
		c.mu.Unlock()
		return s.deliver(Launch{Task: ev.Launch.Task})
	case ev.Type == executor.Event_LAUNCH_GROUP:
		return s.rejectTaskGroup(ev.LaunchGroup)
	case ev.Type == executor.Event_KILL && ev.Kill != nil:
		return s.deliver(Kill{TaskID: ev.Kill.TaskID.Value, Policy: ev.Kill.KillPolicy})
	case ev.Type == executor.Event_MESSAGE && ev.Message != nil:
		return s.deliver(Message{Data: ev.Message.Data})
	case ev.Type == executor.Event_SHUTDOWN:
		s.shutdown = true
		return s.deliver(Shutdown{})
	case ev.Type == executor.Event_ERROR && ev.Error != nil:
		return fmt.Errorf("%w: %s", ErrRefused, ev.Error.Message)
	}
	return nil // HEARTBEAT and unknown events
}

// handleSubscribed makes the subscription available to calls, starts sendUpdates, and delivers the Subscribed event.
func (s *subscription) handleSubscribed(sub *executor.Event_Subscribed) error {
	c := s.client
	s.subscribed = true
	event := Subscribed{Executor: sub.ExecutorInfo, Framework: sub.FrameworkInfo, Agent: sub.AgentInfo}
	c.mu.Lock()
	event.Resubscribed = c.agentID != ""
	c.agentID = sub.AgentInfo.GetID().GetValue()
	c.subscriptionCtx = s.ctx
	c.mu.Unlock()
	c.log.Info("subscribed to the agent", "agent", c.agentID, "again", event.Resubscribed)
	s.sender.Go(s.sendUpdates)
	return s.deliver(event)
}

// deliver sends ev to the reader of Events. If the subscription ends first, it returns the reason.
func (s *subscription) deliver(ev Event) error {
	if !s.client.deliver(s.ctx, ev) {
		return s.cause(nil)
	}
	return nil
}

// rejectTaskGroup reports TASK_ERROR for each task of a LAUNCH_GROUP event, because only Mesos' default executor
// supports task groups.
func (s *subscription) rejectTaskGroup(g *executor.Event_LaunchGroup) error {
	for _, t := range g.GetTaskGroup().Tasks {
		status := mesos.TaskStatus{TaskID: t.TaskID, State: mesos.TASK_ERROR.Enum(), Message: new("task groups need the default executor")}
		// Don't wait for space in the outbox: the acknowledgements that free it arrive on this goroutine.
		if err := s.client.Update(canceledCtx, status); err != nil {
			s.client.log.Error("task group refused, but the update queue is full", "task", t.TaskID.Value, "err", err)
		}
	}
	return nil
}

// sendUpdates sends the updates in the outbox to the agent until the subscription ends. It sends one at a time, so that
// they arrive in order. If the agent rejects an update in a way that a retry cannot fix, sendUpdates ends the
// subscription.
func (s *subscription) sendUpdates() {
	c := s.client
	backoff := retry.Backoff{Min: minBackoff, Max: time.Second}
	for s.ctx.Err() == nil {
		u, wait := c.outbox.next()
		if u == nil {
			select {
			case <-s.ctx.Done():
			case <-c.outbox.wake:
			case <-time.After(wait):
			}
			continue
		}
		err := c.call(s.ctx, calls.Update(u.status))
		switch {
		case err == nil:
			backoff.Reset()
			c.outbox.markAccepted(u, c.cfg.RetryInterval)
		case errors.Is(err, mesosutil.ErrStaleStream), errors.Is(err, mesosutil.ErrUnauthorized),
			errors.Is(err, ErrUnknown), errors.Is(err, ErrRefused):
			s.cancel(err)
			return
		default: // a retry is safe, because the agent recognizes a duplicate by its UUID
			c.log.Debug("update not accepted, retrying", "task", u.status.TaskID.Value, "err", err)
			backoff.Wait(s.ctx)
		}
	}
}
