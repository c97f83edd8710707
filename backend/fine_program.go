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

// programScheduler is the FineScheduler of a Program. It ignores updates, because the program gets them from the log.
type programScheduler[S any] struct {
	TaskScheduler // Config.Scheduler

	schedule func(*S, []WorkerOffer) []TaskDescription
	hasTasks func(*S) bool
	wait     func(context.Context, func(*S) bool) error // raftstore.Replicated.Wait
	open     context.Context                            // ends when the framework is closed
	fine     *Fine
	nextID   int64
	idle     chan struct{} // has a value after HasTasks has returned false
}

var _ AsyncScheduler = (*programScheduler[int])(nil)

// Adopt continues from the current time in microseconds. A restored log doesn't know which IDs were used after its
// backup, and a task that still runs under one of them must not deliver its result for another key.
func (s *programScheduler[S]) Adopt(a Adoption) {
	s.nextID = max(s.nextID, a.NextTaskID, s.fine.cfg.Clock().UnixMicro())
}

func (s *programScheduler[S]) HasTasks() (has bool) {
	if s.read(s.open, func(state *S) { has = s.hasTasks(state) }); !has {
		s.fine.setProblem(nil) // no more offers will come to clear it
		select {
		case s.idle <- struct{}{}:
		default:
		}
	}
	return has
}

// reviveWhenBusy asks for offers whenever an idle program has tasks again.
func (s *programScheduler[S]) reviveWhenBusy(ctx context.Context) {
	for s.wait(ctx, s.hasTasks) == nil {
		s.fine.ReviveOffers()
		select {
		case <-s.idle:
		case <-ctx.Done():
			return
		}
	}
}

func (s *programScheduler[S]) ResourceOffers(ctx context.Context, offers []WorkerOffer) (valid []TaskDescription) {
	var tasks []TaskDescription
	shown := slices.Clone(offers)
	// Offers with a whole core come first, because many programs give their next task to the first offer.
	slices.SortStableFunc(shown, func(a, b WorkerOffer) int { return cmp.Compare(min(b.Cores, 1), min(a.Cores, 1)) })
	s.read(ctx, func(state *S) {
		tasks = slices.Clone(s.schedule(state, shown))
		for i := range tasks {
			tasks[i].Data = bytes.Clone(tasks[i].Data) // it may be part of the state
			tasks[i].Ports = slices.Clone(tasks[i].Ports)
		}
	})
	live := make(map[string]bool)
	s.fine.cfg.State.View().Live(s.fine.cfg.AppID, func(e *fsm.Executor) bool {
		live[e.Key] = true
		return len(tasks) > 0 // otherwise, it only matters whether there is one
	})
	if len(tasks)+len(live) == 0 {
		s.fine.setProblemIfNone(noneChosen(offers))
	}
	for _, t := range tasks {
		t.ID, t.Name = s.nextID, cmp.Or(t.Name, t.Key)
		s.nextID++
		switch {
		case t.Key == "" || len(t.Key) > MaxTaskKey || !utf8.ValidString(t.Key):
			s.fine.refuse(t, &TaskError{t.ID, fmt.Sprintf("its Key must be 1 to %d bytes of UTF-8", MaxTaskKey)})
		case live[t.Key]:
			s.fine.refuse(t, &TaskError{t.ID, "a live task has the same Key; record launches in Apply, and choose each key only once"})
		default:
			live[t.Key], valid = true, append(valid, t)
		}
	}
	return valid
}

// read calls use with this node's state, unless ctx ends or the node stops.
func (s *programScheduler[S]) read(ctx context.Context, use func(*S)) {
	_ = s.wait(ctx, func(state *S) bool { use(state); return true })
}

func (s *programScheduler[S]) TaskRefused(t TaskDescription, err error) {
	s.fine.setProblem(fmt.Errorf("the task for %.100q cannot be launched: %w", t.Key, err))
}

func (*programScheduler[S]) StatusUpdateAsync(_ TaskUpdate, received func()) { received() }
func (*programScheduler[S]) StatusUpdate(TaskUpdate)                         {}
func (*programScheduler[S]) ExecutorAdded(_, _ string, _ int)                {}

// noneChosen explains that Schedule has chosen no task for these offers.
func noneChosen(offers []WorkerOffer) error {
	var most float64
	for _, o := range offers {
		most = max(most, o.CPUs)
	}
	if most >= 1 {
		return errNoneChosen
	}
	return fmt.Errorf("%w. The latest offers have no whole core for a task: "+
		"the largest leaves %g CPUs after the worker's share", errNoneChosen, most)
}
