package main

import (
	"errors"
	"fmt"
	"time"

	"example.com/library/jobqueue/api"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/ordered"
)

const leaseTime = 30 * time.Second

type jobID struct{ Tenant, Name string }

type queue struct {
	Jobs   ordered.Map[jobID, api.Job]
	Leases raftstore.Timers[raftstore.Command]
	Last   int64 // numbers the jobs and the leases
}

type place struct {
	Tenant string
	Number int64
}

// waiting has each tenant's queued jobs, oldest first.
var waiting = ordered.NewIndex(func(id jobID, j api.Job) (place, bool) {
	return place{id.Tenant, j.Number}, j.State == "queued"
})

var jobs = lifecycle.MustDeclare("job", "", []lifecycle.Transition[string, string]{
	{From: []string{""}, On: "add", To: "queued"},
	{From: []string{"queued"}, On: "lease", To: "running"},
	{From: []string{"running"}, On: "expire", To: "queued"},
	{From: []string{"running"}, On: "finish", To: "done"},
})

// move stores a job in the state that follows an event.
func (q *queue) move(id jobID, j api.Job, event string) (_ api.Job, err error) {
	if j.State, err = jobs.Next(j.State, event); err == nil {
		q.Jobs.Set(id, j)
	}
	return j, err
}

func (q *queue) add(a api.AddArgs) (api.Job, error) {
	id := jobID{a.Caller, a.Name}
	if a.Name == "" {
		return api.Job{}, errors.New("a job needs a name")
	}
	if _, exists := q.Jobs.Get(id); exists {
		return api.Job{}, api.ErrExists
	}
	q.Last++
	return q.move(id, api.Job{Name: a.Name, Input: a.Input, Number: q.Last}, "add")
}

func (q *queue) lease(a api.LeaseArgs) (api.Job, error) {
	id, j, found := waiting.Of(q.Jobs).Prefix(a.Caller).First()
	if !found {
		return j, api.ErrIdle
	}
	q.Last++
	j.Lease = q.Last
	q.Leases.Set(fmt.Sprint(j.Lease), a.Now.Add(leaseTime), expire.Command(id))
	return q.move(id, j, "lease")
}

// leased returns a job if it still has this lease.
func (q *queue) leased(id jobID, lease int64) (api.Job, error) {
	j, _ := q.Jobs.Get(id)
	if j.State != "running" || j.Lease != lease {
		return api.Job{}, api.ErrLeaseLost
	}
	return j, nil
}

func (q *queue) extend(a api.ExtendArgs) (api.Job, error) {
	id := jobID{a.Caller, a.Name}
	j, err := q.leased(id, a.Lease)
	if err == nil {
		q.Leases.Set(fmt.Sprint(j.Lease), a.Now.Add(leaseTime), expire.Command(id))
	}
	return j, err
}

// expire is the command of a lease's timer. It has no route.
func (q *queue) expire(id jobID) (api.Job, error) {
	j, _ := q.Jobs.Get(id)
	j.Lease = 0
	return q.move(id, j, "expire")
}

func (q *queue) finish(a api.FinishArgs) (api.Job, error) {
	id := jobID{a.Caller, a.Name}
	j, err := q.leased(id, a.Lease)
	if err != nil {
		return j, err
	}
	q.Leases.Cancel(fmt.Sprint(j.Lease))
	j.Lease, j.Output = 0, a.Output
	return q.move(id, j, "finish")
}

func (q *queue) remove(a api.RemoveArgs) (struct{}, error) {
	id := jobID{a.Caller, a.Name}
	if j, _ := q.Jobs.Get(id); j.State != "done" {
		return struct{}{}, api.ErrNotDone
	}
	q.Jobs.Delete(id)
	return struct{}{}, nil
}

func (q *queue) list(a api.ListArgs) ([]api.Job, error) {
	entries, _ := q.Jobs.Prefix(a.Caller).Page(&jobID{a.Caller, a.After}, 100)
	page := []api.Job{}
	for _, e := range entries {
		page = append(page, e.Value)
	}
	return page, nil
}
