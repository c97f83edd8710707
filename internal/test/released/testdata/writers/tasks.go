package main

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/executor"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// batch is a program whose tasks do what their keys say.
type batch struct {
	Waiting map[string]bool
	Events  map[string][]backend.TaskEvent // by key
	Stop    []int64
}

type batchCommand struct {
	Add, Kill string
	Task      *backend.TaskEvent
}

func (b *batch) apply(c batchCommand) (int, error) {
	if b.Events == nil {
		b.Waiting, b.Events = map[string]bool{}, map[string][]backend.TaskEvent{}
	}
	switch {
	case c.Task != nil:
		delete(b.Waiting, c.Task.Key)
		b.Events[c.Task.Key] = append(b.Events[c.Task.Key], *c.Task)
	case c.Kill != "":
		b.Stop = append(b.Stop, b.Events[c.Kill][0].ID)
	default:
		b.Waiting[c.Add] = true
	}
	return len(b.Waiting), nil
}

func (b *batch) schedule(offers []backend.WorkerOffer) []backend.TaskDescription {
	for key := range b.Waiting {
		if key != "waits" && len(offers) > 0 && offers[0].Cores > 0 {
			return []backend.TaskDescription{{Key: key, ExecutorID: offers[0].ExecutorID, Data: []byte(key)}}
		}
	}
	return nil
}

var batchProgram = backend.Program[batch, batchCommand, int]{
	Apply:    (*batch).apply,
	OnTask:   func(t backend.TaskEvent) batchCommand { return batchCommand{Task: &t} },
	HasTasks: func(b *batch) bool { return len(b.Waiting) > 0 },
	Kill:     func(b *batch) []int64 { return slices.Clone(b.Stop) },
	Schedule: (*batch).schedule,
}

type runner struct{}

func (runner) Run(ctx context.Context, t *executor.Task) executor.Result {
	t.Running()
	switch key := string(t.Info.Data); {
	case strings.HasPrefix(key, "finishes"):
		return executor.Result{State: mesos.TASK_FINISHED, Data: []byte("\x00\xff" + key)}
	case strings.HasPrefix(key, "fails"):
		return executor.Result{Message: "on purpose"}
	}
	<-ctx.Done()
	return executor.Result{}
}

func work() {
	check(executor.Run(ctx, executor.Config{Mesos: must(agent.ConfigFromEnv(os.Getenv))}, runner{}))
}

func writeTasks(dir string) {
	master := must(localmesos.Start(ctx, localmesos.Options{Agents: 1}))
	defer master.Close()
	var frameworks []*backend.Framework[batch, batchCommand, int]
	var nodes []*raftstore.Replicated[batch, batchCommand, int]
	var starts errgroup.Group
	for _, cfg := range configs(dir, raftstore.Config{MachineName: "batch", Version: 1}) {
		f := must(backend.Replicate(ctx, cfg, backend.Config{
			Master: master.Addr(), Worker: &backend.Worker{Args: []string{must(os.Executable()), "worker"}},
			Context: backend.Context{AppName: "batch", Conf: map[string]string{"spark.mesos.executor.checkpoint": "true"}},
		}, batchProgram))
		frameworks, nodes = append(frameworks, f), append(nodes, f.Replicated)
		starts.Go(func() error { return f.Start(ctx) })
	}
	check(starts.Wait())
	do := func(c batchCommand, events, running int) {
		must(nodes[0].Do(ctx, c))
		check(nodes[0].Wait(ctx, func(b *batch) bool { return len(b.Events[c.Add+c.Kill]) == events }))
		for s := frameworks[0].Fine.Status(); s.Live != running || s.Running != running; s = frameworks[0].Fine.Status() {
			time.Sleep(10 * time.Millisecond)
		}
	}
	round := func(suffix string, running int) {
		do(batchCommand{Add: "finishes" + suffix}, 2, running)
		do(batchCommand{Add: "fails" + suffix}, 2, running)
		do(batchCommand{Add: "runs" + suffix}, 1, running+1)
		do(batchCommand{Add: "is-killed" + suffix}, 1, running+2)
		do(batchCommand{Kill: "is-killed" + suffix}, 2, running+1)
	}
	round("-1", 0)
	save(dir, nodes[1], whole)
	round("-2", 1)
	do(batchCommand{Add: "waits"}, 0, 2)
	stop(dir, nodes, whole)
	for _, f := range frameworks {
		f.Crash()
	}
}
