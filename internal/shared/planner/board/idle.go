package board

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
)

// FetchIdleCluster asks the master what the cluster would have if all work ended, and reports whether it has listed any agents.
// It needs Config.Master, and has no effect on plans.
func (b *Board) FetchIdleCluster(ctx context.Context) (idle *planner.IdleCluster, listed bool) {
	client := b.Master()
	roles, _ := client.Roles(ctx) // hear warns if they cannot be read
	agents, err := client.Agents(ctx)
	b.mu.Lock()
	s := b.snapshot()
	b.mu.Unlock()
	return planner.NewIdleCluster(s, planner.MasterResponse{Roles: roles, Agents: agents, Partial: err != nil}), len(agents) > 0
}
