package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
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
	roles   []operator.Role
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
	needs := map[string]float64{
		"cpus": want.Executor.Cores() + want.Task.Cores(), "mem": float64(want.Executor.MemMiB), "gpus": float64(want.Executor.GPUs),
	}
	for _, r := range e.latestRoles() {
		for _, name := range slices.Sorted(maps.Keys(r.Limit)) {
			if want.Executor.Role == r.Name && needs[name] > 0 && r.Allocated[name]+needs[name] > r.Limit[name] {
				p.Reason = fmt.Sprintf("Mesos role '%s' uses %g of its quota of %g %s, and an executor needs %g; %s",
					r.Name, r.Allocated[name], r.Limit[name], name, needs[name], p.Reason)
				return p, nil
			}
		}
	}
	return p, nil
}

func (e *appExplainer) latestRoles() []operator.Role {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.askedAt) >= rolesKeptFor {
		ctx, cancel := context.WithTimeout(context.Background(), rolesWait)
		defer cancel()
		e.roles, _ = e.node.master().Roles(ctx) // the rest of the explanation is still true
		e.askedAt = time.Now()
	}
	return e.roles
}
