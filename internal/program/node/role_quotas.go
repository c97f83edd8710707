package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

const (
	// rolesKeptFor is how long explanations use the master's list of roles, and rolesWait how long they wait for it.
	rolesKeptFor = 5 * time.Second
	rolesWait    = 300 * time.Millisecond
)

// appExplainer explains why applications get no more executors.
type appExplainer struct {
	node *Node

	mu      longlock.Mutex
	answer  *planner.MasterResponse
	askedAt time.Time
}

// explain names a Mesos quota that is used up. In an application's offers, that looks like full agents.
func (e *appExplainer) explain(id string) (api.Placement, error) {
	p, err := e.node.host.Explain(id)
	app, found := e.node.state.App(id)
	if err != nil || p.Reason == "" || !found {
		return p, err
	}
	want, ok := e.node.want(app)
	if !ok {
		return p, nil
	}
	needs := byName(want.Executor.Size)
	needs["cpus"] += want.Task.Cores()
	if why := overQuota(e.latest(), want.Executor.Role, needs); why != "" {
		p.Reason = why + "; " + p.Reason
	}
	return p, nil
}

// overQuota says that the quota of a role has no room for an executor, or returns "".
func overQuota(master *planner.MasterResponse, role string, needs map[string]float64) string {
	for _, r := range master.Roles {
		if r.Name != role {
			continue
		}
		stranded := byName(master.StrandedReservations(&r))
		for _, name := range slices.Sorted(maps.Keys(r.Limit)) {
			used := r.Allocated[name] + stranded[name]
			if needs[name] == 0 || used+needs[name] <= r.Limit[name] {
				continue
			}
			why := fmt.Sprintf("Mesos role '%s' uses %g of its quota of %g %s", r.Name, used, r.Limit[name], name)
			if stranded[name] > 0 {
				why += fmt.Sprintf(", including %g in reservations that it cannot use", stranded[name])
			}
			return fmt.Sprintf("%s, and an executor needs %g", why, needs[name])
		}
	}
	return ""
}

func byName(s room.Size) map[string]float64 {
	return map[string]float64{"cpus": s.Cores(), "mem": float64(s.MemMiB), "gpus": float64(s.GPUs)}
}

func (e *appExplainer) latest() *planner.MasterResponse {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.askedAt) >= rolesKeptFor {
		ctx, cancel := context.WithTimeout(context.Background(), rolesWait)
		defer cancel()
		e.answer = askAboutQuotas(ctx, e.node.master())
		e.askedAt = time.Now()
	}
	return e.answer
}

// askAboutQuotas ignores errors, because the rest of an explanation is still true.
func askAboutQuotas(ctx context.Context, master *operator.Client) *planner.MasterResponse {
	var a planner.MasterResponse
	a.Roles, _ = master.Roles(ctx)
	if slices.ContainsFunc(a.Roles, isChargedForUnusedRoom) { // only the agents show whether the role can use it
		a.Agents, _ = master.Agents(ctx)
	}
	return &a
}

func isChargedForUnusedRoom(r operator.Role) bool {
	for name := range r.Limit {
		if r.Consumed[name] > r.Allocated[name] {
			return true
		}
	}
	return false
}
