package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/framing"
	"github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/executor/calls"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/internal/wire"
)

// session is one subscription, from SUBSCRIBE to the end of the stream.
type session struct {
	client     *Client
	ctx        context.Context
	cancel     context.CancelCauseFunc
	subscribed bool
	shutdown   bool
	sender     sync.WaitGroup
}

func (s *session) run(ctx context.Context) error {
	c := s.client
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	defer s.sender.Wait()
	defer s.cancel(errAgentStream)
	// This timeout applies until SUBSCRIBED. After that, the agent may be
	// silent for half an hour, and only TCP keep-alives show whether it is
	// alive.
	timeout := time.AfterFunc(c.cfg.CallTimeout, func() { s.cancel(errNoAnswer) })
	defer timeout.Stop()
	resp, err := c.post(s.ctx, c.subscribeCall())
	if err != nil {
		return s.cause(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		text := wire.ErrorText(resp.Body)
		return &mesosutil.CallError{Call: "SUBSCRIBE", Kind: refusal(resp.StatusCode, text), Status: resp.StatusCode, Detail: text}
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
			timeout.Stop()
		}
		if err := s.handle(ev); err != nil {
			return err
		}
	}
}

// cause returns why the stream ended. If the client canceled it, that reason takes precedence over err.
func (s *session) cause(err error) error {
	if why := context.Cause(s.ctx); why != nil {
		return why
	}
	if errors.Is(err, io.EOF) {
		return errAgentStream
	}
	return err
}

// subscribeCall builds a SUBSCRIBE with the unacknowledged tasks and updates. The
// agent reads only a task's ID, so the task's data, which may be large, is omitted.
func (c *Client) subscribeCall() *executor.Call {
	c.mu.Lock()
	var tasks []mesos.TaskInfo
	for _, t := range c.tasks {
		tasks = append(tasks, mesos.TaskInfo{Name: t.Name, TaskID: t.TaskID, AgentID: t.AgentID})
	}
	c.mu.Unlock()
	return calls.Subscribe(tasks, c.outbox.all(c.cfg.RetryInterval))
}

func (s *session) handle(ev *executor.Event) error {
	c := s.client
	switch {
	case ev.Type == executor.Event_SUBSCRIBED && ev.Subscribed != nil && !s.subscribed:
		return s.begin(ev.Subscribed)
	case ev.Type == executor.Event_ACKNOWLEDGED && ev.Acknowledged != nil:
		c.mu.Lock()
		delete(c.tasks, ev.Acknowledged.TaskID.Value)
		c.mu.Unlock()
		c.outbox.acknowledged(ev.Acknowledged.UUID)
		return nil
	case ev.Type == executor.Event_LAUNCH && ev.Launch != nil:
		c.mu.Lock()
		c.tasks[ev.Launch.Task.TaskID.Value] = ev.Launch.Task
		c.mu.Unlock()
		return s.deliver(Launch{Task: ev.Launch.Task})
	case ev.Type == executor.Event_LAUNCH_GROUP:
		return s.refuseGroup(ev.LaunchGroup)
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

// begin makes the subscription available to calls.
func (s *session) begin(sub *executor.Event_Subscribed) error {
	c := s.client
	s.subscribed = true
	event := Subscribed{Executor: sub.ExecutorInfo, Framework: sub.FrameworkInfo, Agent: sub.AgentInfo}
	c.mu.Lock()
	event.Resubscribed = c.agentID != ""
	c.agentID = sub.AgentInfo.GetID().GetValue()
	c.running = s.ctx
	c.mu.Unlock()
	c.log.Info("subscribed to the agent", "agent", c.agentID, "again", event.Resubscribed)
	s.sender.Go(s.send)
	return s.deliver(event)
}

func (s *session) deliver(ev Event) error {
	if !s.client.deliver(s.ctx, ev) {
		return s.cause(nil)
	}
	return nil
}

// refuseGroup fails a task group, because only the default executor supports
// them.
func (s *session) refuseGroup(g *executor.Event_LaunchGroup) error {
	if g == nil {
		return nil
	}
	for _, t := range g.TaskGroup.Tasks {
		status := mesos.TaskStatus{TaskID: t.TaskID, State: mesos.TASK_ERROR.Enum(), Message: new("task groups need the default executor")}
		// Never wait for room here: acknowledgements arrive on this goroutine.
		if err := s.client.Update(expired, status); err != nil {
			s.client.log.Error("task group refused, but the update queue is full", "task", t.TaskID.Value, "err", err)
		}
	}
	return nil
}

// send sends updates to the agent, one at a time, while the subscription lasts.
func (s *session) send() {
	c := s.client
	backoff := retry.Backoff{Min: minPause, Max: time.Second}
	for {
		u, wait := c.outbox.next()
		if u == nil {
			s.idle(wait)
			if s.ctx.Err() != nil {
				return
			}
			continue
		}
		if s.ctx.Err() != nil {
			return
		}
		err := c.call(s.ctx, calls.Update(u.status))
		switch {
		case err == nil:
			backoff.Reset()
			c.outbox.accepted(u, c.cfg.RetryInterval)
		case errors.Is(err, mesosutil.ErrStaleStream), errors.Is(err, ErrUnknown), errors.Is(err, ErrRefused), errors.Is(err, mesosutil.ErrUnauthorized):
			s.cancel(err)
			return
		default: // the agent may already have it, but it recognises updates by their UUID
			c.log.Debug("update not accepted, retrying", "task", u.status.TaskID.Value, "err", err)
			backoff.Wait(s.ctx)
		}
	}
}

// idle waits until there is something to send.
func (s *session) idle(d time.Duration) {
	select {
	case <-s.ctx.Done():
	case <-s.client.outbox.wake:
	case <-time.After(d):
	}
}
