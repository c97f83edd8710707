package testcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file checks the replicated state against two independent records: the history of what the clients were told, and
// the Journal of what has run.

// add records one submission with its response.
func (h *history) add(s Submission, r Response) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byKey == nil {
		h.byKey = make(map[string]*keySummary)
	}
	summary := h.byKey[s.Key]
	if summary == nil {
		summary = &keySummary{ids: make(map[string]bool)}
		h.byKey[s.Key] = summary
	}
	summary.requests++
	summary.idempotent = summary.idempotent || s.IdempotencyKey != ""
	switch r.Outcome {
	case Acked:
		summary.ids[r.SubmissionID] = true
	case Unknown:
		summary.unknown++
	}
}

// CheckConsistent checks that all running nodes have byte-identical states, that Store.Verify finds no difference, and that
// Check passes.
func (c *Cluster) CheckConsistent() {
	c.t.Helper()
	c.Same()
	c.Try("the nodes to compare their states", func(ctx context.Context) error {
		v, err := c.Running()[0].Store().Verify(ctx)
		if slices.ContainsFunc(v.Members, func(m raftstore.MemberChecksum) bool { return m.Differs }) {
			c.t.Fatal("the nodes found a difference between equal states: ", v)
		}
		return err
	})
	c.Must(c.Check(c.Running()[0], false /* allowOverlaps */))
}

// Check compares what clients were told, n's replicated state, and what really ran. Call it when no requests are in
// flight. allowOverlaps permits two processes of one driver to have run at the same time, for example after an agent
// was unreachable.
func (c *Cluster) Check(n *Node, allowOverlaps bool) error {
	v := n.State().View()
	return errors.Join(c.checkSubmissions(v), checkRuns(v, c.Journal.Runs(), allowOverlaps))
}

// checkSubmissions checks that no acknowledged submission is lost, that no
// refused one exists, and that repeated ones with an idempotency key exist
// once.
func (c *Cluster) checkSubmissions(v *fsm.View) error {
	var errs []error
	drivers := make(map[string][]*fsm.Driver)
	v.After(0, func(d *fsm.Driver) bool {
		drivers[d.Name] = append(drivers[d.Name], d)
		return true
	})
	c.history.mu.Lock()
	defer c.history.mu.Unlock()
	for key, summary := range c.history.byKey {
		for id := range summary.ids {
			if _, found := v.Driver(id); !found {
				errs = append(errs, fmt.Errorf("%s: acknowledged as %s, but lost", key, id))
			}
		}
		minDrivers, maxDrivers := len(summary.ids), len(summary.ids)+summary.unknown
		if summary.idempotent {
			maxDrivers = min(maxDrivers, 1)
		}
		if n := len(drivers[key]); n < minDrivers || n > maxDrivers {
			errs = append(errs, fmt.Errorf("%s: %d drivers, of %d requests with %d ids acknowledged and %d outcomes unknown (keyed: %v)",
				key, n, summary.requests, len(summary.ids), summary.unknown, summary.idempotent))
		}
	}
	return errors.Join(errs...)
}

// checkRuns checks that each attempt started at most once, that every process
// belongs to a committed attempt, and that finished drivers did run.
func checkRuns(v *fsm.View, runs []Run, allowOverlaps bool) error {
	var errs []error
	starts := make(map[string]int)
	for _, r := range runs {
		starts[r.TaskID]++
		if r.Overlap && !allowOverlaps {
			errs = append(errs, fmt.Errorf("%s (%s) started while another attempt was alive", r.TaskID, r.Key))
		}
		d, found := v.Driver(fsm.DriverOfTask(r.TaskID))
		if !found || d.Name != r.Key {
			errs = append(errs, fmt.Errorf("task %s (%s) ran, but belongs to no driver", r.TaskID, r.Key))
			continue
		}
		if !slices.ContainsFunc(d.Attempts, func(a *fsm.Attempt) bool { return a.TaskID == r.TaskID }) {
			errs = append(errs, fmt.Errorf("task %s ran without an intent", r.TaskID))
		}
	}
	for task, n := range starts {
		if n > 1 {
			errs = append(errs, fmt.Errorf("attempt %s was started %d times", task, n))
		}
	}
	v.Finished(func(d *fsm.Driver) bool {
		if d.State == fsm.DriverFinished && starts[d.Current().TaskID] != 1 {
			errs = append(errs, fmt.Errorf("%s is finished, but its process started %d times", d.ID, starts[d.Current().TaskID]))
		}
		return true
	})
	return errors.Join(errs...)
}
