package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
)

// To an application, a Mesos role that has used up its quota looks the same as a cluster of full agents: no suitable
// offers arrive. This file asks the master about the quotas, so that the explanation of a wait can name the real cause.

const (
	// rolesCacheTTL is how long explanations reuse the master's list of roles.
	rolesCacheTTL = 5 * time.Second
	// rolesTimeout is how long an explanation waits for that list.
	rolesTimeout = 300 * time.Millisecond
)

// appExplainer explains why applications get no more executors. It is safe for concurrent use.
type appExplainer struct {
	node *Node

	// mu guards the fields below. It is held while the master is asked, so that concurrent explanations share one
	// request.
	mu        syncutil.Mutex
	cached    *planner.MasterResponse
	fetchedAt time.Time
}

// explain returns the host's explanation for an application. If the quota of the application's role has no room for
// another executor, the reason starts with that.
func (e *appExplainer) explain(id string) (api.Placement, error) {
	p, err := e.node.host.Explain(id)
	app, found := e.node.state.App(id)
	if err != nil || p.Reason == "" || !found {
		return p, err
	}
	want, ok := e.node.wantOf(app)
	if !ok {
		return p, nil
	}
	needs := resourcesByName(want.Executor.Size)
	needs["cpus"] += want.Task.Cores()
	if reason := quotaReason(e.quotas(), want.Executor.Role, needs); reason != "" {
		p.Reason = reason + "; " + p.Reason
	}
	return p, nil
}

// quotaReason describes the first resource in which the quota of role has no room for needs, or returns "" if needs
// fit. Reservations that the role cannot use still count against its quota.
func quotaReason(master *planner.MasterResponse, role string, needs map[string]float64) string {
	for _, r := range master.Roles {
		if r.Name != role {
			continue
		}
		stranded := resourcesByName(master.StrandedReservations(&r))
		for _, name := range slices.Sorted(maps.Keys(r.Limit)) {
			used := r.Allocated[name] + stranded[name]
			if needs[name] == 0 || used+needs[name] <= r.Limit[name] {
				continue
			}
			reason := fmt.Sprintf("Mesos role '%s' uses %g of its quota of %g %s", r.Name, used, r.Limit[name], name)
			if stranded[name] > 0 {
				reason += fmt.Sprintf(", including %g in reservations that it cannot use", stranded[name])
			}
			return fmt.Sprintf("%s, and an executor needs %g", reason, needs[name])
		}
	}
	return ""
}

// resourcesByName converts a size to amounts by the names of Mesos' resources.
func resourcesByName(s room.Size) map[string]float64 {
	return map[string]float64{"cpus": s.Cores(), "mem": float64(s.MemMiB), "gpus": float64(s.GPUs)}
}

// quotas returns the master's roles, from the cache if they are recent enough.
func (e *appExplainer) quotas() *planner.MasterResponse {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.fetchedAt) >= rolesCacheTTL {
		ctx, cancel := context.WithTimeout(context.Background(), rolesTimeout)
		defer cancel()
		e.cached = fetchQuotas(ctx, e.node.master())
		e.fetchedAt = time.Now()
	}
	return e.cached
}

// fetchQuotas asks the master for its roles, and for its agents if they matter. It ignores errors, because an
// explanation is still true without the quotas.
func fetchQuotas(ctx context.Context, master *mesosapi.Client) *planner.MasterResponse {
	var resp planner.MasterResponse
	resp.Roles, _ = master.Roles(ctx)
	// Only the agents show whether a role can use its reservations.
	if slices.ContainsFunc(resp.Roles, isChargedForUnusedRoom) {
		resp.Agents, _ = master.Agents(ctx)
	}
	return &resp
}

// isChargedForUnusedRoom reports whether a role's quota counts more of a resource than is allocated to the role, as it
// does for unused reservations.
func isChargedForUnusedRoom(r mesosapi.Role) bool {
	for name := range r.Limit {
		if r.Consumed[name] > r.Allocated[name] {
			return true
		}
	}
	return false
}
