package backend

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// programScheduler adapts a Program to the AsyncScheduler interface. It assigns the task IDs and checks the keys. It
// ignores status updates, because the program gets its events from the log; see program_state.go.
type programScheduler[S any] struct {
	TaskScheduler // Config.Scheduler

	schedule     func(*S, []WorkerOffer) []TaskDescription  // Program.Schedule
	hasTasks     func(*S) bool                              // Program.HasTasks
	waitForState func(context.Context, func(*S) bool) error // raftstore.Replicated.Wait
	openCtx      context.Context                            // ends when the framework is closed
	fine         *Fine
	nextID       int64         // for the next task; only the session's goroutine uses it
	idle         chan struct{} // tells reviveWhenBusy that HasTasks has returned false
}

var _ AsyncScheduler = (*programScheduler[int])(nil)

// Adopt continues the task IDs from the current time in microseconds, unless they are higher already. A restored log
// doesn't know which IDs were used after its backup, and a task that still runs under one of them must not deliver its
// result for another key.
func (s *programScheduler[S]) Adopt(a Adoption) {
	s.nextID = max(s.nextID, a.NextTaskID, s.fine.cfg.Clock().UnixMicro())
}

// HasTasks reports whether the program has work in this node's state.
func (s *programScheduler[S]) HasTasks() (has bool) {
	s.read(s.openCtx, func(state *S) { has = s.hasTasks(state) })
	if !has {
		s.fine.setProblem(nil) // no further offer will come to clear the problem
		select {
		case s.idle <- struct{}{}:
		default:
		}
	}
	return has
}

// reviveWhenBusy asks for offers whenever an idle program has tasks again. It runs on its own goroutine while this node
// leads. After each request it waits until HasTasks has found the program idle, because the policy keeps asking for
// offers until then.
func (s *programScheduler[S]) reviveWhenBusy(ctx context.Context) {
	for s.waitForState(ctx, s.hasTasks) == nil {
		s.fine.ReviveOffers()
		select {
		case <-s.idle:
		case <-ctx.Done():
			return
		}
	}
}

// ResourceOffers calls Program.Schedule, and numbers the tasks that it chooses. It rejects a task whose key is invalid
// or belongs to a live task, so that the same work never runs twice at a time.
func (s *programScheduler[S]) ResourceOffers(ctx context.Context, offers []WorkerOffer) (accepted []TaskDescription) {
	var tasks []TaskDescription
	shown := slices.Clone(offers)
	// Offers with a whole core come first, because many programs give their next task to the first offer.
	slices.SortStableFunc(shown, func(a, b WorkerOffer) int { return cmp.Compare(min(b.Cores, 1), min(a.Cores, 1)) })
	s.read(ctx, func(state *S) {
		tasks = slices.Clone(s.schedule(state, shown))
		for i := range tasks {
			tasks[i].Data = bytes.Clone(tasks[i].Data) // the slices may belong to the state
			tasks[i].Ports = slices.Clone(tasks[i].Ports)
		}
	})
	liveKeys := make(map[string]bool)
	s.fine.cfg.State.View().Live(s.fine.cfg.AppID, func(e *fsm.Executor) bool {
		liveKeys[e.Key] = true
		return len(tasks) > 0 // without new tasks, it only matters whether any is live
	})
	if len(tasks)+len(liveKeys) == 0 {
		s.fine.setProblemIfNone(noneChosenError(offers))
	}
	for _, t := range tasks {
		t.ID, t.Name = s.nextID, cmp.Or(t.Name, t.Key)
		s.nextID++
		switch {
		case t.Key == "" || len(t.Key) > MaxTaskKey || !utf8.ValidString(t.Key):
			s.fine.rejectTask(t, &TaskError{t.ID, fmt.Sprintf("its Key must be 1 to %d bytes of UTF-8", MaxTaskKey)})
		case liveKeys[t.Key]:
			s.fine.rejectTask(t, &TaskError{t.ID, "a live task has the same Key; record launches in Apply, and choose each key only once"})
		default:
			liveKeys[t.Key], accepted = true, append(accepted, t)
		}
	}
	return accepted
}

// read calls use with this node's state, unless ctx ends or the node stops.
func (s *programScheduler[S]) read(ctx context.Context, use func(*S)) {
	_ = s.waitForState(ctx, func(state *S) bool { use(state); return true })
}

// TaskRefused shows the error in Status.Problem, because the program gets no event for a task that was never launched.
func (s *programScheduler[S]) TaskRefused(t TaskDescription, err error) {
	s.fine.setProblem(fmt.Errorf("the task for %.100q cannot be launched: %w", t.Key, err))
}

// StatusUpdateAsync confirms an update at once: the update is committed, so the program has its event.
func (*programScheduler[S]) StatusUpdateAsync(_ TaskUpdate, received func()) { received() }

// StatusUpdate does nothing, because the backend calls StatusUpdateAsync instead.
func (*programScheduler[S]) StatusUpdate(TaskUpdate) {}

// ExecutorAdded does nothing, because a Program has events only for tasks.
func (*programScheduler[S]) ExecutorAdded(_, _ string, _ int) {}

// noneChosenError returns the problem to show when Schedule has chosen no task for these offers. It wraps
// errNoneChosen.
func noneChosenError(offers []WorkerOffer) error {
	var maxCPUs float64
	for _, o := range offers {
		maxCPUs = max(maxCPUs, o.CPUs)
	}
	if maxCPUs >= 1 {
		return errNoneChosen
	}
	return fmt.Errorf("%w. The latest offers have no whole core for a task: "+
		"the largest leaves %g CPUs after the worker's share", errNoneChosen, maxCPUs)
}
