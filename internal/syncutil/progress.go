package syncutil

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// This file tells whether a leader's tasks are moving, without knowing what could hold them up. A task runs inside
// RunWatched, and marks with Await the times in which it waits for something else. A watcher that finds the task between
// the same two waits, check after check, knows that it is stuck.
//
// The set of tasks travels in a context, so the functions do nothing for a context that no watcher has provided.

// Stall counts the checks that have found some work waiting, since that work last moved. It counts checks instead of
// measuring time, so that a pause of the whole process raises no alarm. The zero value is ready to use. A Stall is not
// safe for concurrent use.
type Stall struct {
	Checks int       // 0 unless work was waiting at the latest check
	Since  time.Time // the time of the last check before those that were counted

	counted int
	steps   uint64
}

// Observe records one check. steps is any number that changes when the work moves. A check that finds nothing waiting
// does not start the count over, because callers that give up and try again leave gaps.
func (s *Stall) Observe(waiting bool, steps uint64) {
	switch {
	case steps != s.steps, s.Since.IsZero():
		s.counted = 0
	case waiting:
		s.counted++
	}
	if s.counted == 0 {
		s.Since = time.Now()
	}
	s.steps, s.Checks = steps, 0
	if waiting {
		s.Checks = s.counted
	}
}

// Tasks is the set of tasks that are running on one node. The zero value is empty.
type Tasks struct {
	running sync.Map // the keys are of type *task
}

// task is one call of RunWatched.
type task struct {
	name  string
	waits atomic.Int32  // the calls of Await that have not been resumed
	steps atomic.Uint64 // the calls of Await that have been resumed
	stall Stall         // only for Tasks.Check
}

// The keys under which a context has the *Tasks and the current *task.
type (
	tasksKey struct{}
	taskKey  struct{}
)

// NewContext returns a context whose calls of RunWatched add their tasks to ts.
func (ts *Tasks) NewContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, tasksKey{}, ts)
}

// Check observes each task once, and returns the one that has been stuck for the most checks. Calls must not overlap.
func (ts *Tasks) Check() (name string, longest Stall) {
	for key := range ts.running.Range {
		t := key.(*task)
		t.stall.Observe(t.waits.Load() == 0, t.steps.Load())
		if t.stall.Checks > longest.Checks {
			name, longest = t.name, t.stall
		}
	}
	return name, longest
}

// RunWatched calls work as a task with this name, and returns its error. The task counts as busy, except during calls of Await with
// the context that work receives.
func RunWatched(ctx context.Context, name string, work func(context.Context) error) error {
	t := &task{name: name}
	defer t.register(ctx)()
	return work(context.WithValue(ctx, taskKey{}, t))
}

// Busy is like RunWatched for a task without waits. The task lasts until done is called.
func Busy(ctx context.Context, name string) (done func()) { return (&task{name: name}).register(ctx) }

// register adds t to the tasks of ctx, if there are any.
func (t *task) register(ctx context.Context) (remove func()) {
	ts, ok := ctx.Value(tasksKey{}).(*Tasks)
	if !ok {
		return func() {}
	}
	ts.running.Store(t, nil)
	return func() { ts.running.Delete(t) }
}

// Await declares that the task in ctx waits until resume is called: for new work, or for a call whose delay is not the
// task's fault, and which has a timeout or a watcher of its own.
func Await(ctx context.Context) (resume func()) {
	t, ok := ctx.Value(taskKey{}).(*task)
	if !ok {
		return func() {}
	}
	t.waits.Add(1)
	return func() {
		t.steps.Add(1)
		t.waits.Add(-1)
	}
}
