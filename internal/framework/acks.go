package framework

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	// maxConcurrentAcks is how many acknowledgments are sent at once. The scheduler client keeps that many connections open.
	maxConcurrentAcks = 16
	// maxAckBacklog is the queue length at which the session stops committing updates until the queue has shrunk.
	maxAckBacklog = 1024
)

// ack identifies a status update to acknowledge. It does not refer to the update, whose data may be large.
type ack struct{ agent, task, uuid string }

// ackSender sends a session's acknowledgments in the background. Mesos needs a call for each, so several are sent at
// once. Their order doesn't matter, because an agent holds back a task's next update until the previous one is
// acknowledged. A failed call is not retried: Mesos resends the update, which is then acknowledged again.
//
// It is safe for concurrent use.
type ackSender struct {
	mesos Mesos
	log   *slog.Logger
	ctx   context.Context // ends with the session

	mu       sync.Mutex   // guards the fields below; never held during a call to Mesos
	progress sync.Cond    // broadcast when the queue has shrunk, or a worker has exited
	workers  int          // goroutines in runWorker
	queue    []ack        // empty unless there are maxConcurrentAcks workers
	queued   map[ack]bool // the elements of queue
}

func newAckSender(ctx context.Context, m Mesos, log *slog.Logger) *ackSender {
	a := &ackSender{mesos: m, log: log, ctx: ctx, queued: make(map[ack]bool)}
	a.progress.L = &a.mu
	return a
}

// add schedules the acknowledgment of an update, which must be committed. It does nothing if the same acknowledgment is
// still queued, or if the session has ended. It never blocks.
func (a *ackSender) add(st *mesos.TaskStatus) {
	pending := ack{st.GetAgentID().GetValue(), st.TaskID.Value, string(st.UUID)}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.ctx.Err() != nil, a.queued[pending]:
	case a.workers < maxConcurrentAcks:
		a.workers++
		go a.runWorker(pending)
	default:
		a.queue, a.queued[pending] = append(a.queue, pending), true
	}
}

// runWorker is the body of a worker. It sends current, and then works through the queue until that is empty.
func (a *ackSender) runWorker(current ack) {
	for more := true; more; {
		err := a.mesos.Acknowledge(a.ctx, current.agent, current.task, []byte(current.uuid))
		if err != nil {
			a.log.Debug("status was not acknowledged; mesos will repeat it", "task", current.task, "error", err)
		}
		current, more = a.dequeue(err)
	}
}

// dequeue returns the acknowledgment that a worker should send after a call that returned err. If more is false, the
// worker is no longer counted and must exit.
func (a *ackSender) dequeue(err error) (next ack, more bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer a.progress.Broadcast()
	unreachable := err != nil && !errors.Is(err, mesosutil.ErrCallRejected)
	if a.ctx.Err() != nil || unreachable {
		a.queue = nil // every further call would time out too, and Mesos resends all of these updates
		clear(a.queued)
	}
	if len(a.queue) == 0 {
		a.workers--
		return ack{}, false
	}
	next, a.queue = a.queue[0], a.queue[1:]
	delete(a.queued, next)
	return next, true
}

// awaitCapacity waits until the queue is shorter than maxAckBacklog. This is the session's backpressure: Mesos offers a
// task's resources again before its end is acknowledged, so nothing else keeps launches from outrunning the
// acknowledgments.
func (a *ackSender) awaitCapacity() { a.await(func() bool { return len(a.queue) < maxAckBacklog }) }

// awaitIdle waits until all workers have exited.
func (a *ackSender) awaitIdle() { a.await(func() bool { return a.workers == 0 }) }

// await waits until done returns true. done is called with mu held.
func (a *ackSender) await(done func() bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for !done() {
		a.progress.Wait()
	}
}
