package main

import (
	"context"
	"encoding/json"
	"log"
	"maps"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// scheduler connects the jobs' log to the backend, which has a log of its own. It commits each launch to the jobs' log
// before the backend commits it, and each result before the backend acknowledges it to Mesos. Launches and results are
// committed in batches, and jobs are read from the local replica. If a commit fails, the process exits.
type scheduler struct {
	node   *raftstore.Replicated[batch, command, int]
	nextID int64         // the ID of the next task to launch
	idle   chan struct{} // has a value after HasTasks has returned false
	ended  chan struct{} // has a value after ends has grown

	mu       sync.Mutex           // guards the fields below
	ends     []backend.TaskUpdate // terminal updates that are not committed yet
	received []func()             // for each element of ends, the callback to call after its commit
}

var _ backend.AsyncScheduler = (*scheduler)(nil)

// Adopt reconciles the two logs when this node takes over. A launch that is in the jobs' log but never reached the
// backend's log is reported as lost, so that its job runs again.
func (s *scheduler) Adopt(a backend.Adoption) {
	var lost map[int64]string
	exitOnError(s.node.Read(context.Background(), func(b *batch) { lost, s.nextID = maps.Clone(b.Live), max(a.NextTaskID, b.NextID) }))
	for _, t := range slices.Concat(a.Live, a.Ended) {
		delete(lost, t.ID)
	}
	for id := range lost {
		s.StatusUpdate(backend.TaskUpdate{ID: id, State: mesosutil.TaskLost})
	}
}

// ResourceOffers assigns one offered core to each waiting job, as far as the cores go. It returns only when the
// launches are in the local replica, so the next call does not launch the same jobs again.
func (s *scheduler) ResourceOffers(_ context.Context, offers []backend.WorkerOffer) (tasks []backend.TaskDescription) {
	offers = slices.Clone(offers)
	launch := map[int64]string{}
	s.read(func(b *batch) {
		for name := range b.Waiting {
			for len(offers) > 0 && offers[0].Cores == 0 {
				offers = offers[1:]
			}
			if len(offers) == 0 {
				break
			}
			offers[0].Cores--
			data, _ := json.Marshal(executor.Command{Shell: "exec 2>&1; " + b.Jobs[name].Script})
			tasks = append(tasks, backend.TaskDescription{ID: s.nextID, Name: name, ExecutorID: offers[0].ExecutorID, Data: data})
			launch[s.nextID] = name
			s.nextID++
		}
	})
	if len(launch) > 0 {
		s.commit(command{Launch: launch})
		// This node may be a follower in the jobs' log, so its replica can lag behind the commit.
		exitOnError(s.node.Wait(context.Background(), func(b *batch) bool { return b.NextID >= s.nextID }))
	}
	return tasks
}

// StatusUpdateAsync queues a terminal update for commitEnds, which calls received after the commit. Other updates are
// not recorded.
func (s *scheduler) StatusUpdateAsync(u backend.TaskUpdate, received func()) {
	if u.State == mesosutil.TaskLaunching || u.State == mesosutil.TaskRunning {
		received()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ends, s.received = append(s.ends, u), append(s.received, received)
	signal(s.ended)
}

// commitEnds commits the queued terminal updates. All that arrive during one commit share the next. It runs in its own
// goroutine.
func (s *scheduler) commitEnds() {
	for range s.ended {
		s.mu.Lock()
		ends, received := s.ends, s.received
		s.ends, s.received = nil, nil
		s.mu.Unlock()
		if len(ends) > 0 {
			s.commit(command{End: ends})
		}
		for _, done := range received {
			done()
		}
	}
}

// HasTasks reports whether any job is waiting. If none is, it signals reviveWhenBusy.
func (s *scheduler) HasTasks() (has bool) {
	if s.read(func(b *batch) { has = len(b.Waiting) > 0 }); !has {
		signal(s.idle)
	}
	return has
}

// reviveWhenBusy asks for offers again as soon as a job is waiting after HasTasks has returned false. It runs in its
// own goroutine.
func (s *scheduler) reviveWhenBusy(ctx context.Context, fine *backend.Fine) {
	for range s.idle {
		exitOnError(s.node.Wait(ctx, func(b *batch) bool { return len(b.Waiting) > 0 }))
		fine.ReviveOffers()
	}
}

// TaskRefused counts the task as failed.
func (s *scheduler) TaskRefused(t backend.TaskDescription, err error) {
	s.StatusUpdate(backend.TaskUpdate{ID: t.ID, State: mesosutil.TaskFailed, Message: err.Error()})
}

func (s *scheduler) StatusUpdate(u backend.TaskUpdate) { s.StatusUpdateAsync(u, func() {}) }
func (*scheduler) Initialize(backend.SchedulerBackend) {}
func (*scheduler) ExecutorAdded(_, _ string, _ int)    {}
func (*scheduler) ExecutorLost(_, _ string)            {}
func (*scheduler) Error(message string)                { log.Fatal(message) }

// read calls use with the local replica's state, which may be stale.
func (s *scheduler) read(use func(*batch)) {
	exitOnError(s.node.Wait(context.Background(), func(b *batch) bool { use(b); return true }))
}

// commit writes c to the jobs' log, and exits the process if that fails.
func (s *scheduler) commit(c command) {
	_, err := s.node.Do(context.Background(), c)
	exitOnError(err)
}

// signal wakes the receiver of c without blocking. c must have a buffer.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
