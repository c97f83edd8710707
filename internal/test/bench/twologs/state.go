package main

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// job is a shell script with the outcome of its latest task.
type job struct {
	Script, Output, Message string
	State                   mesosutil.SparkTaskState
	Failures                int
}

// batch is the replicated state in the jobs' log.
type batch struct {
	Jobs    map[string]job
	Waiting map[string]bool  // the names of the jobs that need a task
	Live    map[int64]string // job names by task ID
	NextID  int64            // one more than the highest task ID launched so far
}

// command is an entry of the jobs' log. It adds jobs, or records that tasks were launched or have ended.
type command struct {
	Add    map[string]string    `json:",omitempty"` // scripts by job name
	Launch map[int64]string     `json:",omitempty"` // job names by task ID
	End    []backend.TaskUpdate `json:",omitempty"`
}

// apply executes c and returns the number of waiting jobs. A job is retried twice after failures, and without limit if
// its task is lost or killed.
func (b *batch) apply(c command) (int, error) {
	if b.Jobs == nil {
		b.Jobs, b.Waiting, b.Live = map[string]job{}, map[string]bool{}, map[int64]string{}
	}
	for name, script := range c.Add {
		if _, known := b.Jobs[name]; !known {
			b.Jobs[name], b.Waiting[name] = job{Script: script}, true
		}
	}
	for id, name := range c.Launch {
		j := b.Jobs[name]
		j.State = mesosutil.TaskLaunching
		b.Jobs[name], b.Live[id], b.NextID = j, name, max(b.NextID, id+1)
		delete(b.Waiting, name)
	}
	for _, u := range c.End {
		name, live := b.Live[u.ID]
		if !live { // a new leader may repeat an update
			continue
		}
		delete(b.Live, u.ID)
		j := b.Jobs[name]
		j.State = u.State
		j.Message = u.Message
		j.Output = strings.ToValidUTF8(string(u.Data), "?")
		switch {
		case u.State == mesosutil.TaskFailed && j.Failures < 2:
			j.Failures, b.Waiting[name] = j.Failures+1, true
		case u.State == mesosutil.TaskLost || u.State == mesosutil.TaskKilled:
			b.Waiting[name] = true
		}
		b.Jobs[name] = j
	}
	return len(b.Waiting), nil
}
