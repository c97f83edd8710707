package framework

import (
	"context"
	"sync"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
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
