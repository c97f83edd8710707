// Package api has the job queue's routes, types and refusals. Each caller is a tenant, and sees only its own jobs.
package api

import (
	"net/http"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// The routes.
const (
	Add    remote.Kind[AddArgs, Job]         = "add"
	Lease  remote.Kind[LeaseArgs, Job]       = "lease"
	Extend remote.Kind[ExtendArgs, Job]      = "extend"
	Finish remote.Kind[FinishArgs, Job]      = "finish"
	Remove remote.Kind[RemoveArgs, struct{}] = "remove"
	List   remote.Query[ListArgs, []Job]     = "list"
)

// The refusals.
var (
	ErrExists    = remote.NewRefusal(http.StatusConflict, "job-exists", "there already is a job with that name")
	ErrNotDone   = remote.NewRefusal(http.StatusConflict, "not-done", "no job with that name is done")
	ErrIdle      = remote.NewRefusal(http.StatusNotFound, "nothing-queued", "no job is waiting")
	ErrLeaseLost = remote.NewRefusal(http.StatusGone, "lease-lost", "the lease has ended, and another worker may have the job")
)

// Job is a piece of work.
type Job struct {
	Name, State   string
	Input, Output string
	Number        int64 // sorts the jobs by age
	Lease         int64 // while a worker has the job
}

// AddArgs queues a job.
type AddArgs struct {
	remote.Authenticated // adds Caller, which clients cannot set
	Name, Input          string
}

// LeaseArgs asks for the oldest job that is waiting.
type LeaseArgs struct {
	remote.Authenticated
	remote.Timed
}

// ExtendArgs says that a worker still has a job.
type ExtendArgs struct {
	remote.Authenticated
	remote.Timed
	Name  string
	Lease int64
}

// FinishArgs reports a job's output.
type FinishArgs struct {
	remote.Authenticated
	Name, Output string
	Lease        int64
}

// RemoveArgs deletes a job that is done.
type RemoveArgs struct {
	remote.Authenticated
	Name string
}

// ListArgs asks for up to 100 jobs, sorted by name.
type ListArgs struct {
	remote.Authenticated
	After string // the last name on the previous page
}
