package framework

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// update is a status as Mesos sent it, and as it will be committed.
type update struct {
	received *mesos.TaskStatus
	stored   *fsm.Status
}

// vetting runs the checks of Config.Vet in the background.
type vetting struct {
	waiting map[string][]update // by task: the status being checked, and those behind it
	done    chan string         // the task whose check has ended
	work    sync.WaitGroup
}

// receive queues a status for the log, after its check if it needs one. The statuses of a task stay in order.
func (s *Session) receive(ctx context.Context, u update) {
	if !s.addResult(u) {
		return
	}
	v, task := &s.vetting, u.stored.TaskId
	if v.waiting[task] != nil {
		v.waiting[task] = append(v.waiting[task], u)
		return
	}
	var check func(context.Context)
	if vet := s.engine.cfg.CheckStatus; vet != nil {
		check = vet(u.stored)
	}
	if check == nil {
		s.updates = append(s.updates, u)
		return
	}
	v.waiting[task] = []update{u}
	v.work.Go(func() {
		check(ctx)
		select {
		case v.done <- task:
		case <-ctx.Done():
		}
	})
}

// vetted queues the statuses of a task whose check has ended.
func (s *Session) vetted(ctx context.Context, task string) {
	waiting := s.vetting.waiting[task]
	delete(s.vetting.waiting, task)
	s.updates = append(s.updates, waiting[0])
	for _, u := range waiting[1:] {
		s.receive(ctx, u)
	}
}

// addResult implements Config.MaxResultBytes and Config.AwaitFailures. It reports whether the update may be committed: a task
// must not end in the log while Mesos has yet to send its result, or the reason for its failure.
func (s *Session) addResult(u update) (commit bool) {
	limit, st := s.engine.cfg.MaxResultBytes, u.received
	awaited := limit > 0 || s.engine.cfg.AwaitFailures && st.GetState() == mesos.TASK_FAILED
	switch {
	case !awaited || fsm.TaskState(st.GetState()).Alive() || s.engine.cfg.Record.Task(st.TaskID.Value).State == TaskEnded:
	case !IsConclusive(st.GetState(), st.UUID):
		s.calls.onStatus(st.TaskID.Value)
		s.ReconcileUntilConclusive(st.TaskID.Value, u.stored.AgentId)
		return false
	case limit == 0:
	case len(st.Data) > limit:
		u.stored.State = int32(mesos.TASK_FAILED)
		u.stored.Message = fmt.Sprintf("its result has %d bytes, but the limit is %d; store it elsewhere, and return its address", len(st.Data), limit)
	default:
		u.stored.Result = st.Data
	}
	return true
}

const (
	updatesPerEntry = 256
	// messageLimit is the maximum stored length of each string in a status, in bytes.
	messageLimit = 4 << 10
)

// record commits up to updatesPerEntry pending status updates, in several entries if they are large. A step reads
// about as many events, so with fewer, launches would outrun the results.
func (s *Session) record(ctx context.Context) error {
	due := s.updates[:min(len(s.updates), updatesPerEntry)]
	if s.updates = s.updates[len(due):]; len(s.updates) > 0 {
		s.WakeIn(0)
	}
	for len(due) > 0 {
		n := BatchLen(due, len(due), func(u update) int { return proto.Size(u.stored) })
		if err := s.recordBatch(ctx, due[:n]); err != nil {
			return err
		}
		due = due[n:]
	}
	return nil
}

// recordBatch commits status updates in arrival order, then queues their acknowledgments.
func (s *Session) recordBatch(ctx context.Context, batch []update) error {
	s.acks.awaitRoom()
	if err := s.engine.failpoint(ctx, FailStatusReceived); err != nil {
		return err
	}
	n := len(batch)
	statuses := make([]*fsm.Status, n)
	for i, u := range batch {
		statuses[i] = u.stored
	}
	began := time.Now()
	number, body := s.engine.cfg.Record.StatusCommand(statuses)
	r, err := s.Writer().Write(ctx, number, body)
	if err != nil {
		// The updates stay unacknowledged, so Mesos resends them to the next leader.
		return fmt.Errorf("commit statuses: %w", err)
	}
	if len(r.Statuses) != n {
		return errors.Join(fmt.Errorf("commit %d statuses: there are %d results", n, len(r.Statuses)), fsm.ResultError(r))
	}
	s.engine.cfg.Metrics.recordSeconds.Observe(time.Since(began).Seconds())
	if err := s.engine.failpoint(ctx, FailStatusCommitted); err != nil {
		return err
	}
	for i, u := range batch {
		s.recorded(u.received, r.Statuses[i])
	}
	return nil
}

// recorded acts on Apply's result for a committed status.
func (s *Session) recorded(st *mesos.TaskStatus, res *fsmpb.StatusResult) {
	task, agent, code := st.TaskID.Value, st.GetAgentID().GetValue(), fsm.Code(res.Code)
	s.engine.cfg.Metrics.statuses.WithLabelValues(st.GetState().String(), code.String()).Inc()
	level := slog.LevelInfo
	switch {
	case code == fsm.CodeDuplicate, code == fsm.CodeOK && st.GetReason() == mesos.REASON_RECONCILIATION:
		level = slog.LevelDebug // arrives for every task in every round
	case code == fsm.CodeOK && st.Reason == nil:
		level = s.engine.cfg.TaskLogLevel
	}
	s.log.Log(context.Background(), level, "status", "task", task, "state", st.GetState().String(), "reason", reasonText(st),
		"message", fsm.Clip(st.GetMessage(), messageLimit), "outcome", code.String())
	s.policy.StatusCommitted(st, res)
	if len(st.UUID) > 0 && s.deferred != st {
		s.acks.add(st)
	}
	if IsConclusive(st.GetState(), st.UUID) {
		s.calls.awaited.drop(task)
	}
	// An unknown task must be killed now, because nothing else would ever stop it.
	if res.Kill || code == fsm.CodeUnknownTask && fsm.TaskState(st.GetState()).Alive() {
		s.log.Warn("killing a task that must not run", "task", task, "agent", agent, "outcome", code.String())
		s.calls.killUnknown(task, agent)
		return
	}
	s.calls.onStatus(task)
}

// AcknowledgeLater defers the acknowledgment of the status that Recorded has just received until the returned
// function is called, from any goroutine. Until then Mesos resends the status, even to the next leader.
func (s *Session) AcknowledgeLater(st *mesos.TaskStatus) (acknowledge func()) {
	s.deferred = st
	return func() { s.acks.add(st) }
}

// reasonText returns the status's reason, or "" if it has none. GetReason would return the enum's first value.
func reasonText(st *mesos.TaskStatus) string {
	if st.Reason == nil {
		return ""
	}
	return st.Reason.String()
}

// withoutTaskInfo shortens the message of an agent whose ACLs refuse a task. It quotes the whole task, with its secrets.
func withoutTaskInfo(st *mesos.TaskStatus) {
	const refused = " is not authorized to launch task"
	if who, _, found := strings.Cut(st.GetMessage(), refused); found && st.GetState() == mesos.TASK_ERROR {
		st.Message = new(who + refused + " " + st.TaskID.Value + " on this agent")
	}
}

// StatusOf converts a TaskStatus to its stored form. It makes the strings valid UTF-8, which Mesos does not
// guarantee. Otherwise a status that cannot be encoded would end the session, and Mesos would resend it forever.
func StatusOf(st *mesos.TaskStatus) *fsm.Status {
	clip := func(s string) string { return fsm.Clip(s, messageLimit) }
	out := &fsm.Status{
		TaskId: clip(st.TaskID.Value), State: int32(st.GetState()), Message: clip(st.GetMessage()),
		AgentId: clip(st.GetAgentID().GetValue()), ExecutorId: clip(st.GetExecutorID().GetValue()),
		Timestamp: st.GetTimestamp(), Uuid: st.UUID,
	}
	if st.Source != nil {
		out.HasSource, out.Source = true, int32(*st.Source)
	}
	if st.Reason != nil {
		out.HasReason, out.Reason = true, int32(*st.Reason)
	}
	if st.Healthy != nil {
		out.HasHealthy, out.Healthy = true, *st.Healthy
	}
	return out
}

// IsConclusive reports whether a status with this state and UUID is the last that is worth waiting for: either the
// task's final update, or the master's word that it doesn't have the task or cannot reach it.
//
// A status without a UUID comes from the master and never has data. The master keeps a task until its final update
// is acknowledged. So while it answers a reconciliation with a state in which executors end their tasks, the agent
// is still going to resend that update.
func IsConclusive(state mesos.TaskState, uuid []byte) bool {
	if state == mesos.TASK_FINISHED || state == mesos.TASK_FAILED || state == mesos.TASK_KILLED {
		return len(uuid) > 0
	}
	return !fsm.TaskState(state).Alive()
}
