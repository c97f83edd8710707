package node

import (
	"context"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// reportingService adds what only the node knows to the service's answers.
type reportingService struct {
	*dispatcher.Service
	deadlocks *deadlocks
	node      *Node
}

func (n *Node) reporting() reportingService { return reportingService{n.service, &n.deadlocks, n} }

// Cluster adds deadlocks, expiring tokens, import settings, and the health of uploads and backups.
func (s reportingService) Cluster(ctx context.Context) (api.Cluster, error) {
	c, err := s.Service.Cluster(ctx)
	c.ExpiringTokens = s.node.expiringTokens()
	c.Deadlocks = s.deadlocks.all()
	s.node.reportUploads(ctx, c.Nodes)
	s.node.reportStorage(&c)
	if i := slices.IndexFunc(c.Nodes, func(n api.ClusterNode) bool { return n.ID == s.node.cfg.ID }); i >= 0 {
		c.Nodes[i].Warning = nodeadmin.JoinWarnings(c.Nodes[i].Warning, s.node.ownerWarning())
	}
	c.ConfiguredMaster = s.node.cfg.printableMaster()
	if s.AwaitsImport() != nil {
		c.ImportSettings = s.node.cfg.importSettings()
	}
	return c, err
}

// Waiting explains what a driver waits for, or returns nil.
func (s reportingService) Waiting(ctx context.Context, d *fsm.Driver) *api.Placement {
	p := s.Service.Waiting(ctx, d)
	if (p != nil || d.State == fsm.DriverRunning) && s.node.state.HasQuotas() {
		v := s.node.state.View()
		p = withGuarantees(v, p, d.ID, appsOf(v, d)...)
	}
	return s.withDeadlock(p, func(found api.Deadlock) bool {
		return d.State == fsm.DriverRunning && slices.Contains(found.Drivers, d.ID)
	})
}

// WaitingApp explains why an application gets no more executors, or returns nil.
func (s reportingService) WaitingApp(ctx context.Context, id string) *api.Placement {
	p := s.Service.WaitingApp(ctx, id)
	if s.node.state.HasQuotas() {
		p = withGuarantees(s.node.state.View(), p, id, id)
	}
	return s.withDeadlock(p, func(found api.Deadlock) bool { return p != nil && slices.Contains(found.Applications, id) })
}

// withDeadlock puts the first matching deadlock before the reason of p, which may be nil.
func (s reportingService) withDeadlock(p *api.Placement, matches func(api.Deadlock) bool) *api.Placement {
	all := s.deadlocks.all()
	i := slices.IndexFunc(all, matches)
	switch {
	case i < 0:
		return p
	case p == nil:
		return &api.Placement{Reason: wording.Deadlock(all[i])}
	}
	p.Reason = wording.Deadlock(all[i]) + "; " + p.Reason
	return p
}
