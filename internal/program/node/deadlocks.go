package node

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/deadlock"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

const (
	// deadlockAfter is how long applications must have waited before they can count as deadlocked.
	// deadlockChecks is the number of checks in that time.
	deadlockAfter  = 30 * time.Second
	deadlockChecks = 10
	// deadlockListKeptFor is how long the last list of agents is used while the master gives no other.
	deadlockListKeptFor = time.Minute
	// deadlocksQuery asks the leader for a deadlockReport. An earlier release answers with an error, or without any.
	deadlocksQuery        = `{"deadlocks":true}`
	deadlocksQueryTimeout = time.Second
)

type deadlockReport struct {
	Deadlocks []api.Deadlock `json:"deadlocks,omitempty"`
}

// deadlocks holds the latest report, so that requests and scrapes neither compute it nor wait for the leader.
type deadlocks struct {
	latest atomic.Pointer[deadlockReport]
}

func (d *deadlocks) all() []api.Deadlock {
	if r := d.latest.Load(); r != nil {
		return r.Deadlocks
	}
	return nil
}

func (d *deadlocks) answer() ([]byte, error) { return json.Marshal(deadlockReport{d.all()}) }

// watchDeadlocks keeps n.deadlocks up to date until ctx ends. The leader looks for them, and the others ask it.
func (n *Node) watchDeadlocks(ctx context.Context) {
	var search deadlockSearch
	for ; ctx.Err() == nil; retry.Sleep(ctx, deadlockAfter/deadlockChecks) {
		var report deadlockReport
		switch st := n.leader.Status(); {
		case !st.Leading:
			report = n.queryDeadlocks(ctx)
		case st.Subscribed && n.host != nil:
			if !st.Since.Equal(search.subscribed) { // applications need time to get offers again
				search = deadlockSearch{subscribed: st.Since}
			}
			report.Deadlocks = search.run(ctx, n, deadlockAfter)
			n.logDeadlocks(report.Deadlocks)
		}
		n.deadlocks.latest.Store(&report)
	}
}

// logDeadlocks logs the deadlocks that the last report did not have.
func (n *Node) logDeadlocks(found []api.Deadlock) {
	known := make(map[string]bool)
	for _, d := range n.deadlocks.all() {
		known[d.Problem] = true
	}
	for _, d := range found {
		if !known[d.Problem] {
			n.cfg.Logger.Warn("drivers are deadlocked", "problem", d.Problem, "remedy", d.Remedy, "probable", d.Probable)
		}
	}
}

// queryDeadlocks returns the leader's report, or an empty one if it doesn't answer.
func (n *Node) queryDeadlocks(ctx context.Context) (report deadlockReport) {
	hosting := false
	n.state.View().Apps(func(a *fsm.App) bool {
		hosting = a.Hosted() && !a.Stopped
		return !hosting
	})
	if !hosting {
		return report
	}
	ctx, cancel := context.WithTimeout(ctx, deadlocksQueryTimeout)
	defer cancel()
	if data, err := n.store.Ask(ctx, []byte(deadlocksQuery)); err != nil || json.Unmarshal(data, &report) != nil {
		return deadlockReport{}
	}
	return report
}

// deadlockSearch is what a leader remembers between its checks, for as long as it stays subscribed.
type deadlockSearch struct {
	subscribed time.Time
	watch      deadlock.Watch
	idle       *planner.IdleCluster
	askedAt    time.Time
	listedAt   time.Time
}

func (s *deadlockSearch) run(ctx context.Context, n *Node, after time.Duration) []api.Deadlock {
	v, now := n.state.View(), n.logTime()
	stalled := s.watch.Stalled(v, now, after, n.want)
	if len(stalled) == 0 {
		return nil
	}
	if s.idle == nil || now.Sub(s.askedAt) >= after { // the list is expensive for the master, and capacities rarely change
		s.askedAt = now
		if idle, listed := n.board().FetchIdleCluster(ctx); listed {
			s.idle, s.listedAt = idle, now
		} else if now.Sub(s.listedAt) > deadlockListKeptFor {
			s.idle = idle
		}
	}
	return deadlock.Find(v, stalled, s.idle)
}

// want returns what an application waits for, or false if more room would not help it.
func (n *Node) want(a *fsm.App) (deadlock.Want, bool) {
	s, set := n.host.Shortage(a)
	if s == nil || s.Paused != nil || s.MaxCores || s.MaxGPUs {
		return deadlock.Want{}, false
	}
	w := &planner.Waiter{App: a, Executor: planner.Need{Constraints: set.Constraints}}
	w.Executor.Size = room.Of(max(s.Needs.Cores, 1), s.Needs.MemMiB, s.Needs.GPUs)
	w.Executor.Role = cmp.Or(cmp.Or(set.Framework.Roles...), "*")
	// At a limit, it asks for no offers, which would show whether Mesos keeps the agents with GPUs from it.
	w.Executor.AcceptsGPUs = set.Framework.GPUs || s.OverLimit != fsm.Usage{} ||
		slices.ContainsFunc(a.Totals, func(t *fsm.ProfileTotal) bool { return t.Gpus > 0 })
	if a.FineGrained {
		w.Executor.Size, w.Task = room.Of(set.AgentExecutorCores, s.Needs.MemMiB, s.Needs.GPUs), room.Of(float64(set.TaskCPUs), 0, 0)
	}
	return deadlock.Want{Waiter: w, Finite: set.CoresMax > 0 || a.Total(s.Profile) < fsm.Unlimited}, true
}
