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
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// The leader searches for deadlocks in the background, and the followers poll it for the result.
// Every node caches the latest report for its API, its web UI and its metrics.
//
// A search has two steps, which do no I/O and read no clock. A deadlockWatch records which applications have been
// stalled for a while. findDeadlocks then asks the planner's model which of them would get no executor even if all other
// work ended.

const (
	// deadlockDelay is how long applications must have waited before they can count as deadlocked. deadlockChecks is
	// the number of searches in that time.
	deadlockDelay  = 30 * time.Second
	deadlockChecks = 10
	// maxAgentListAge is how long a search keeps using the last list of agents while the master returns none.
	maxAgentListAge = time.Minute
	// deadlocksQuery asks the leader for a deadlockReport.
	deadlocksQuery        = `{"deadlocks":true}`
	deadlocksQueryTimeout = time.Second
)

// deadlockReport is the leader's response to deadlocksQuery.
type deadlockReport struct {
	Deadlocks []api.Deadlock `json:"deadlocks,omitempty"`
}

// deadlockCache holds the latest report, so that requests and scrapes neither compute it nor wait for the leader. It is
// safe for concurrent use.
type deadlockCache struct {
	latest atomic.Pointer[deadlockReport]
}

// all returns the deadlocks of the latest report. The caller must not modify them.
func (d *deadlockCache) all() []api.Deadlock {
	if r := d.latest.Load(); r != nil {
		return r.Deadlocks
	}
	return nil
}

// marshal encodes the latest report for a follower.
func (d *deadlockCache) marshal() ([]byte, error) { return json.Marshal(deadlockReport{d.all()}) }

// watchDeadlocks keeps n.deadlocks up to date until ctx ends. A leader that is not subscribed to Mesos, or hosts no
// applications, reports no deadlocks.
func (n *Node) watchDeadlocks(ctx context.Context) {
	var search deadlockSearch
	for ; ctx.Err() == nil; retry.Tick(ctx, deadlockDelay/deadlockChecks) {
		var report deadlockReport
		switch st := n.leader.Status(); {
		case !st.Leading:
			report = n.queryDeadlocks(ctx)
		case st.Subscribed && n.host != nil:
			// After a new subscription, applications need time to get offers again, so their waits start over.
			if !st.Since.Equal(search.subscribedAt) {
				search = deadlockSearch{subscribedAt: st.Since}
			}
			report.Deadlocks = search.run(ctx, n, deadlockDelay)
			n.logDeadlocks(report.Deadlocks)
		}
		n.deadlocks.latest.Store(&report)
	}
}

// logDeadlocks logs the deadlocks in found that the cached report does not have.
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

// queryDeadlocks returns the leader's report, or an empty one if the leader doesn't respond. It doesn't ask if no
// hosted application is running.
func (n *Node) queryDeadlocks(ctx context.Context) (report deadlockReport) {
	if !hostsApplication(n.state.View()) {
		return report
	}
	ctx, cancel := context.WithTimeout(ctx, deadlocksQueryTimeout)
	defer cancel()
	if data, err := n.store.Ask(ctx, []byte(deadlocksQuery)); err != nil || json.Unmarshal(data, &report) != nil {
		return deadlockReport{}
	}
	return report
}

// hostsApplication reports whether any hosted application is running.
func hostsApplication(v *fsm.View) bool {
	for a := range v.Apps {
		if a.Hosted() && !a.Stopped {
			return true
		}
	}
	return false
}

// deadlockSearch is what a leader remembers between its searches, for as long as one subscription lasts. Its times,
// except for subscribedAt, are log times.
type deadlockSearch struct {
	subscribedAt time.Time // identifies the subscription
	watch        deadlockWatch
	idle         *planner.IdleCluster // the agents as they would be if all work ended
	requestedAt  time.Time            // when the master was last asked for its agents
	listedAt     time.Time            // when it last listed any
}

// run returns the deadlocks among the applications that have been stalled for at least minWait.
func (s *deadlockSearch) run(ctx context.Context, n *Node, minWait time.Duration) []api.Deadlock {
	v, now := n.state.View(), n.logTime()
	stalled := s.watch.stalled(v, now, minWait, n.wantOf)
	if len(stalled) == 0 {
		return nil
	}
	// Listing the agents is expensive for the master, and their capacities rarely change.
	if s.idle == nil || now.Sub(s.requestedAt) >= minWait {
		s.requestedAt = now
		if idle, listed := n.board().FetchIdleCluster(ctx); listed {
			s.idle, s.listedAt = idle, now
		} else if now.Sub(s.listedAt) > maxAgentListAge {
			s.idle = idle
		}
	}
	return findDeadlocks(v, stalled, s.idle)
}

// wantOf returns what an application waits for, or false if more room would not help it.
func (n *Node) wantOf(a *fsm.App) (deadlockWant, bool) {
	shortage, settings := n.host.Shortage(a)
	if shortage == nil || shortage.Paused != nil || shortage.MaxCores || shortage.MaxGPUs {
		return deadlockWant{}, false
	}
	w := &planner.Waiter{App: a, Executor: planner.Need{Constraints: settings.Constraints}}
	w.Executor.Size = room.Of(max(shortage.Needs.Cores, 1), shortage.Needs.MemMiB, shortage.Needs.GPUs)
	firstRole := cmp.Or(settings.Framework.Roles...)
	w.Executor.Role = cmp.Or(firstRole, "*")
	// An application at a limit asks for no offers, so it is unknown whether Mesos would withhold the agents with GPUs
	// from it. Assume that it can use them.
	w.Executor.AcceptsGPUs = settings.Framework.GPUs || shortage.OverLimit != fsm.Usage{} ||
		slices.ContainsFunc(a.Totals, func(t *fsm.ProfileTotal) bool { return t.Gpus > 0 })
	// A fine-grained application needs room for an agent's executor and for one task.
	if a.FineGrained {
		w.Executor.Size = room.Of(settings.AgentExecutorCores, shortage.Needs.MemMiB, shortage.Needs.GPUs)
		w.Task = room.Of(float64(settings.TaskCPUs), 0, 0)
	}
	finite := settings.CoresMax > 0 || a.Total(shortage.Profile) < fsm.Unlimited
	return deadlockWant{Waiter: w, finite: finite}, true
}
