package framework

import (
	"context"
	"errors"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Accept describes what to launch on a set of offers from one agent.
type Accept struct {
	OfferIDs      []string
	AgentID, Host string
	Tasks         []mesos.TaskInfo // intents already committed; if empty, the offers are declined
	RefuseFor     time.Duration    // how long Mesos withholds the unused resources
	More          bool             // more tasks would fit on the agent, but not in the call
}

// Launch sends one ACCEPT for each element of accepts. The caller must have committed the intents of all tasks, and
// must return any error from Launch, which ends the session.
//
// If Mesos has certainly not acted on an ACCEPT, Launch commits its tasks as dropped, so that they can be launched
// again. If the outcome is unknown, the call may still arrive, and launching again could start a task twice. Launch
// then returns errFence. The next session subscribes, which makes Mesos reject the old call, and only then reconciles
// the tasks.
func (s *Session) Launch(ctx context.Context, accepts []Accept) error {
	if err := s.engine.failpoint(ctx, FailIntentCommitted); err != nil {
		return err
	}
	var dropped []*fsm.Status
	for _, a := range accepts {
		if len(a.Tasks) == 0 {
			s.Decline(0, a.OfferIDs...)
			continue
		}
		s.offers.remove(a.OfferIDs...)
		if a.More { // an offer can be accepted only once, so ask for a new one for the rest
			a.RefuseFor = 0
			s.ResourcesFreed()
		}
		s.offers.filtered = s.offers.filtered || a.RefuseFor != 0
		err := s.mesos.Accept(ctx, a.OfferIDs, a.Tasks, a.RefuseFor)
		var callErr *mesosutil.CallError
		switch {
		case err == nil:
			for i := range a.Tasks {
				s.log.Log(ctx, s.engine.cfg.TaskLogLevel, "launched", "task", a.Tasks[i].TaskID.Value, "agent", a.AgentID, "host", a.Host)
			}
			continue
		case ctx.Err() != nil:
			// The code below would end the session too, with a fence or with a write that fails.
			return ctx.Err()
		case !errors.As(err, &callErr) || !callErr.NoEffect():
			s.log.Warn("mesos may not have received a launch; resubscribing to be safe", "agent", a.AgentID, "error", err)
			return errFence
		}
		s.log.Info("a launch was not accepted", "agent", a.AgentID, "error", err)
		s.Decline(0, a.OfferIDs...) // Mesos may still count them as offered to us
		for i := range a.Tasks {
			dropped = append(dropped, s.droppedStatus(a.Tasks[i].TaskID.Value, a.AgentID, err))
		}
	}
	if len(dropped) > 0 {
		n, body := s.engine.cfg.Record.StatusCommand(dropped)
		if err := s.Writer().Do(ctx, n, body); err != nil {
			return err
		}
	}
	return s.engine.failpoint(ctx, FailAccepted)
}

// droppedStatus returns the status that records a task whose ACCEPT had no effect.
func (s *Session) droppedStatus(task, agentID string, reason error) *fsm.Status {
	return &fsm.Status{
		TaskId: task, State: int32(fsmpb.TaskDropped), AgentId: agentID,
		Message:   fsmpb.Clip("not sent to Mesos: "+reason.Error(), maxStringBytes),
		Timestamp: float64(s.engine.cfg.Clock().UnixMilli()) / 1000,
	}
}
