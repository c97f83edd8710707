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

// scheduler connects the two logs. It commits a launch before the backend does, and a result before it is acknowledged
// to Mesos. It batches both, and reads the jobs locally. If it cannot commit, the node exits.
type scheduler struct {
	node   *raftstore.Replicated[batch, command, int]
	nextID int64
	idle   chan struct{} // has a value after HasTasks has returned false
	ended  chan struct{} // has a value after ends has grown

	mu       sync.Mutex
	ends     []backend.TaskUpdate
	received []func()
}

var _ backend.AsyncScheduler = (*scheduler)(nil)

// Adopt gives up the launches that never reached the backend's log.
func (s *scheduler) Adopt(a backend.Adoption) {
	var lost map[int64]string
	check(s.node.Read(context.Background(), func(b *batch) { lost, s.nextID = maps.Clone(b.Live), max(a.NextTaskID, b.NextID) }))
	for _, t := range slices.Concat(a.Live, a.Ended) {
		delete(lost, t.ID)
	}
	for id := range lost {
		s.StatusUpdate(backend.TaskUpdate{ID: id, State: mesosutil.TaskLost})
	}
}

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
		check(s.node.Wait(context.Background(), func(b *batch) bool { return b.NextID >= s.nextID })) // this node may be a follower there
	}
	return tasks
}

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

// commitEnds puts all ends that have arrived during a commit into the next one.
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

func (s *scheduler) HasTasks() (has bool) {
	if s.read(func(b *batch) { has = len(b.Waiting) > 0 }); !has {
		signal(s.idle)
	}
	return has
}

func (s *scheduler) reviveWhenBusy(ctx context.Context, fine *backend.Fine) {
	for range s.idle {
		check(s.node.Wait(ctx, func(b *batch) bool { return len(b.Waiting) > 0 }))
		fine.ReviveOffers()
	}
}

func (s *scheduler) TaskRefused(t backend.TaskDescription, err error) {
	s.StatusUpdate(backend.TaskUpdate{ID: t.ID, State: mesosutil.TaskFailed, Message: err.Error()})
}

func (s *scheduler) StatusUpdate(u backend.TaskUpdate) { s.StatusUpdateAsync(u, func() {}) }
func (*scheduler) Initialize(backend.SchedulerBackend) {}
func (*scheduler) ExecutorAdded(_, _ string, _ int)    {}
func (*scheduler) ExecutorLost(_, _ string)            {}
func (*scheduler) Error(message string)                { log.Fatal(message) }

func (s *scheduler) read(use func(*batch)) {
	check(s.node.Wait(context.Background(), func(b *batch) bool { use(b); return true }))
}

func (s *scheduler) commit(c command) {
	_, err := s.node.Do(context.Background(), c)
	check(err)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
