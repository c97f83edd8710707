package operator

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"slices"
)

// Task is what a master knows about a task.
type Task struct {
	ID     string
	Host   string            // of its agent; empty if the master does not list that
	Labels map[string]string // if a key is repeated, the last value
}

// LiveTasks returns the tasks of a framework that have not ended and are reachable, in no particular order. Mesos
// silently leaves out those that the client's principal may not view.
func (c *Client) LiveTasks(ctx context.Context, frameworkID string) ([]Task, error) {
	master, err := c.Leader()
	if err != nil {
		return nil, err
	}
	var reply struct {
		Slaves []struct{ ID, Hostname string }
		Tasks  []struct {
			ID, State string
			Framework string `json:"framework_id"`
			Agent     string `json:"slave_id"`
			Labels    []struct{ Key, Value string }
		}
	}
	for _, path := range []string{fmt.Sprintf("/tasks?limit=%d&framework_id=%s", math.MaxInt32, url.QueryEscape(frameworkID)), "/slaves"} {
		if err := c.Call(ctx, master+path, nil, &reply); err != nil {
			return nil, fmt.Errorf("the Mesos master: %w", err)
		}
	}
	hosts := make(map[string]string, len(reply.Slaves))
	for _, a := range reply.Slaves {
		hosts[a.ID] = a.Hostname
	}
	var tasks []Task
	for _, t := range reply.Tasks {
		if t.Framework != frameworkID || !slices.Contains([]string{"TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING"}, t.State) {
			continue
		}
		labels := make(map[string]string, len(t.Labels))
		for _, l := range t.Labels {
			labels[l.Key] = l.Value
		}
		tasks = append(tasks, Task{ID: t.ID, Host: hosts[t.Agent], Labels: labels})
	}
	return tasks, nil
}
