package framework

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file takes a status update from Mesos to the log:
//
//	enqueueUpdate → Config.CheckStatus, if needed → Session.updates → commitBatch → onCommitted → acknowledgment
//
// The updates of one task stay in order all the way.

// update is a status update on its way to the log.
type update struct {
	received *mesos.TaskStatus // as Mesos sent it
	stored   *fsm.Status       // as it will be committed
}

// statusChecks tracks the checks of Config.CheckStatus, which run in the background. A check may change its update's
// stored status, so the session must not read that until the check has ended.
type statusChecks struct {
	waiting map[string][]update // by task ID: the update being checked, and those that have arrived behind it
	done    chan string         // receives the ID of the task whose check has ended
	running sync.WaitGroup
}

// enqueueUpdate queues an update for the log, after its check if it needs one. While a check of the same task is
// running, the update waits behind it.
func (s *Session) enqueueUpdate(ctx context.Context, u update) {
	if !s.attachResult(u) {
		return
	}
	checks, task := &s.checks, u.stored.TaskId
	if checks.waiting[task] != nil {
		checks.waiting[task] = append(checks.waiting[task], u)
		return
	}
	var check func(context.Context)
	if checkStatus := s.engine.cfg.CheckStatus; checkStatus != nil {
		check = checkStatus(u.stored)
	}
	if check == nil {
		s.updates = append(s.updates, u)
		return
	}
	checks.waiting[task] = []update{u}
	checks.running.Go(func() {
		check(ctx)
		select {
		case checks.done <- task:
		case <-ctx.Done():
		}
	})
}

// onCheckDone queues the update whose check has ended, and then those of the same task that have waited behind it. One
// of them may start another check.
func (s *Session) onCheckDone(ctx context.Context, task string) {
	waiting := s.checks.waiting[task]
	delete(s.checks.waiting, task)
	s.updates = append(s.updates, waiting[0])
	for _, u := range waiting[1:] {
		s.enqueueUpdate(ctx, u)
	}
}

// attachResult implements Config.MaxResultBytes and Config.AwaitFailures: it copies the result of a task that has ended
// into u.stored, and reports whether the update may be committed. A task must not end in the log while Mesos has yet to
// send its result, or the reason for its failure. Such an update is dropped, and the task is reconciled until a
// conclusive one arrives.
func (s *Session) attachResult(u update) (commit bool) {
	maxBytes, st := s.engine.cfg.MaxResultBytes, u.received
	awaited := maxBytes > 0 || (s.engine.cfg.AwaitFailures && st.GetState() == mesos.TASK_FAILED)
	switch {
	case !awaited || fsm.TaskState(st.GetState()).Alive() || s.engine.cfg.Record.Task(st.TaskID.Value).State == TaskEnded:
		// There is nothing to wait for, or the update does not end a live task.
	case !IsConclusive(st.GetState(), st.UUID):
		s.calls.onStatus(st.TaskID.Value)
		s.ReconcileUntilConclusive(st.TaskID.Value, u.stored.AgentId)
		return false
	case maxBytes == 0:
		// Only the reason for the failure was awaited.
	case len(st.Data) > maxBytes:
		u.stored.State = int32(mesos.TASK_FAILED)
		u.stored.Message = fmt.Sprintf("its result has %d bytes, but the limit is %d; store it elsewhere, and return its address",
			len(st.Data), maxBytes)
	default:
		u.stored.Result = st.Data
	}
	return true
}

const (
	// updatesPerEntry is the maximum number of updates that one step commits, and so of those in one log entry.
	updatesPerEntry = 256
	// maxStringBytes is the maximum stored length of each string in a status, in bytes.
	maxStringBytes = 4 << 10
)

// commitUpdates commits up to updatesPerEntry queued updates, in several entries if they are large, and schedules
// another step for the rest. A step reads about as many events (eventsPerStep). If it committed fewer, launches would
// outrun the results.
func (s *Session) commitUpdates(ctx context.Context) error {
	pending := s.updates[:min(len(s.updates), updatesPerEntry)]
	s.updates = s.updates[len(pending):]
	if len(s.updates) > 0 {
		s.WakeIn(0)
	}
	for len(pending) > 0 {
		n := BatchLen(pending, len(pending), func(u update) int { return proto.Size(u.stored) })
		if err := s.commitBatch(ctx, pending[:n]); err != nil {
			return err
		}
		pending = pending[n:]
	}
	return nil
}

// commitBatch commits status updates in one log entry, and then queues their acknowledgments.
//
// Invariant: an update is acknowledged only after it is committed. Mesos stops resending an acknowledged update, so the
// opposite order would lose it if the leader died in between. In this order, the next leader at worst commits the
// update again, which the state machine recognizes as a duplicate.
func (s *Session) commitBatch(ctx context.Context, batch []update) error {
	s.acks.awaitCapacity()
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
	if len(r.Statuses) != n { // such as when the state machine has rejected the whole command
		return errors.Join(fmt.Errorf("commit %d statuses: there are %d results", n, len(r.Statuses)), fsm.ResultError(r))
	}
	s.engine.cfg.Metrics.statusSeconds.Observe(time.Since(began).Seconds())
	if err := s.engine.failpoint(ctx, FailStatusCommitted); err != nil {
		return err
	}
	for i, u := range batch {
		s.onCommitted(u.received, statuses[i].Message, r.Statuses[i])
	}
	return nil
}

// onCommitted acts on the state machine's result for a committed status: it tells the policy, queues the
// acknowledgment, and updates the task's pending call. It logs storedMessage instead of the message in st, which may
// quote secrets that only Record.StatusCommand knows.
func (s *Session) onCommitted(st *mesos.TaskStatus, storedMessage string, res *fsmpb.StatusResult) {
	task, agent, code := st.TaskID.Value, st.GetAgentID().GetValue(), fsm.Code(res.Code)
	s.engine.cfg.Metrics.statuses.WithLabelValues(st.GetState().String(), code.String()).Inc()
	level := slog.LevelInfo
	switch {
	case code == fsm.CodeOK && st.GetState() == mesos.TASK_UNKNOWN && s.engine.cfg.Record.Task(task).State == TaskEnded:
		// The task has been given up, which the log must show.
	case code == fsm.CodeDuplicate, code == fsm.CodeOK && st.GetReason() == mesos.REASON_RECONCILIATION:
		level = slog.LevelDebug // routine: each reconciliation brings one for every task
	case code == fsm.CodeOK && st.Reason == nil:
		level = s.engine.cfg.TaskLogLevel
	}
	s.log.Log(context.Background(), level, "status", "task", task, "state", st.GetState().String(), "reason", reasonText(st),
		"message", fsmpb.Clip(storedMessage, maxStringBytes), "outcome", code.String())
	s.policy.StatusCommitted(st, res)
	if len(st.UUID) > 0 && s.deferredAck != st && s.mayAcknowledge(st) { // a status without a UUID needs no acknowledgment
		s.acks.add(st)
	}
	if IsConclusive(st.GetState(), st.UUID) {
		delete(s.launched, task)
		s.calls.awaited.remove(task)
	}
	mustNotRun := res.Kill || (code == fsm.CodeUnknownTask && fsm.TaskState(st.GetState()).Alive())
	unknown := mustNotRun && !s.engine.cfg.Record.Task(task).Recorded
	if spare := s.engine.cfg.Spare; unknown && spare != nil && spare(task) {
		s.log.Warn("leaving an unknown task alone, because the cluster is paused", "task", task, "agent", agent)
	} else if unknown && s.unconfirmed {
		s.log.Warn("leaving an unknown task alone, because another cluster may own it", "task", task, "agent", agent)
	} else if mustNotRun { // it must be killed now, because nothing else would ever stop it
		s.log.Warn("killing a task that must not run", "task", task, "agent", agent, "outcome", code.String())
		s.calls.killUnknown(task, agent)
		return
	}
	s.calls.onStatus(task)
	if fsm.TaskState(st.GetState()).Silent() {
		s.calls.reconcileLater(task)
	}
}

// mayAcknowledge reports whether Mesos may forget a status. If another cluster owns the framework, it needs the final
// updates of its tasks, or it would take them for lost and run them again. Mesos resends them after each subscription.
func (s *Session) mayAcknowledge(st *mesos.TaskStatus) bool {
	return !s.unconfirmed || fsm.TaskState(st.GetState()).Alive() || s.launched[st.TaskID.Value]
}

// AcknowledgeLater defers the acknowledgment of st until the returned function is called, from any goroutine. Until
// then Mesos resends the status, even to the next leader. It must be called from Policy.StatusCommitted, with the
// status that was passed to that. This call also cancels the usual acknowledgment, so a policy cannot forget to do that.
func (s *Session) AcknowledgeLater(st *mesos.TaskStatus) (acknowledge func()) {
	s.deferredAck = st
	if !s.mayAcknowledge(st) {
		return func() {}
	}
	return func() { s.acks.add(st) }
}
