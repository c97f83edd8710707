// Package jobqueue is a replicated queue whose leader runs the jobs.
package jobqueue

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/outbox"
)

var jobs = lifecycle.MustDeclare("job", "", []lifecycle.Transition[string, string]{
	{From: []string{"", "done"}, On: "add", To: "queued"},
	{From: []string{"queued"}, On: "finish", To: "done"},
})

type job struct{ State, Output string }

type queue struct {
	Jobs ordered.Map[string, job]
	Runs outbox.Outbox[task]
}

type task struct{ Job, Input string }

var (
	kinds raftstore.Kinds[queue]
	add   = raftstore.Register(&kinds, "add", (*queue).add)
	runs  = outbox.RegisterWithResult(&kinds, "finish", func(q *queue) *outbox.Outbox[task] { return &q.Runs }, (*queue).finish)
)

// add commits the intent.
func (q *queue) add(t task) (j job, err error) {
	j, _ = q.Jobs.Get(t.Job)
	if j.State, err = jobs.Next(j.State, "add"); err != nil {
		return j, err
	}
	q.Jobs.Set(t.Job, j)
	q.Runs.Add(t.Job, t)
	return j, nil
}

// finish commits the result.
func (q *queue) finish(d outbox.Delivered[task, string]) job {
	j, _ := q.Jobs.Get(d.Body.Job)
	j.State, _ = jobs.Next(j.State, "finish") // only a queued job has a message
	j.Output = d.Result
	q.Jobs.Set(d.Body.Job, j)
	return j
}
