package node

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file adds what only the assembled node knows, such as deadlocks and the state of its backups, to the responses
// of the REST API and the web UI.

// reportingService wraps the dispatcher's service, and adds what only the node knows to its responses.
type reportingService struct {
	*dispatcher.Service
	node *Node
}

func (n *Node) reporting() reportingService { return reportingService{n.service, n} }

// Cluster describes the cluster. It adds deadlocks, expiring tokens, the settings for an import, and warnings about
// uploads, backups and the ownership of frameworks.
func (s reportingService) Cluster(ctx context.Context) (api.Cluster, error) {
	c, err := s.Service.Cluster(ctx)
	c.ExpiringTokens = s.node.expiringTokens()
	c.Deadlocks = s.node.deadlocks.all()
	missing, members := s.node.uploads.MissingByMember(ctx), s.node.store.Status().Members
	for i := range c.Nodes {
		m := &c.Nodes[i]
		if m.LacksFiles = missing[m.ID]; m.LacksFiles > 0 {
			m.Problem = strings.TrimPrefix(m.Problem+"; it lacks uploaded files, so don't replace another disk or remove another node yet", "; ")
		}
		uploadWarning, storage := strings.Join(s.node.uploads.Warnings(m.ID), "; "), s.node.storageOf(m.ID)
		m.Warning = nodeadmin.JoinWarnings(m.Warning, uploadWarning, s.node.storageWarning(m.ID, storage, members))
		if m.ID == s.node.cfg.ID {
			m.Warning = nodeadmin.JoinWarnings(m.Warning, s.node.ownerWarning())
		}
		if storage.GetBackupIntervalMs() > 0 {
			c.Backups = append(c.Backups, latestBackup(m.ID, storage))
		}
	}
	c.ConfiguredMaster = s.node.cfg.printableMaster()
	if s.AwaitsImport() != nil {
		c.ImportSettings = s.node.cfg.importSettings()
	}
	return c, err
}

// Waiting explains what a driver waits for, including guarantees and deadlocks. It returns nil if there is nothing to
// explain.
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

// withDeadlock prepends the first deadlock that matches to the reason of p, which may be nil.
func (s reportingService) withDeadlock(p *api.Placement, matches func(api.Deadlock) bool) *api.Placement {
	all := s.node.deadlocks.all()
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

// withGuarantees prepends to the reason of p, which may be nil, what a guarantee does for the job and what the given
// applications have lost to preemption. job is the ID of a driver or of an application.
func withGuarantees(v *fsm.View, p *api.Placement, job string, apps ...string) *api.Placement {
	reasons := []string{query.DescribeGuarantee(v, job)}
	for _, id := range apps {
		reasons = append(reasons, query.DescribePreemption(v, id))
	}
	if reasons = slices.DeleteFunc(reasons, func(r string) bool { return r == "" }); len(reasons) == 0 {
		return p
	}
	if p == nil {
		return &api.Placement{Reason: strings.Join(reasons, "; ")}
	}
	p.Reason = strings.Join(append(reasons, p.Reason), "; ")
	return p
}

// appsOf returns the IDs of a running driver's applications that have not stopped.
func appsOf(v *fsm.View, d *fsm.Driver) (ids []string) {
	if d.State == fsm.DriverRunning {
		for _, a := range query.Applications(v, d.Current()) {
			if !a.Stopped {
				ids = append(ids, a.ID)
			}
		}
	}
	return ids
}

// ownerWarning returns a warning if the cluster does not know that it owns its frameworks, if Mesos hides the framework, so
// that a copy of the cluster could not tell that it has an owner, or if applications have yielded their frameworks to
// another cluster. Otherwise it returns "".
func (n *Node) ownerWarning() string {
	view := n.state.View()
	doubt := framework.OwnershipDoubt(view.Framework())
	var hidden string
	if n.frameworkHidden.Load() && view.Framework().State == fsm.FrameworkSubscribed {
		hidden = "Mesos does not show the nodes their own framework, so a restored copy of the cluster would take it over; " +
			"allow their principal to view it"
	}
	var yielded []string
	for a := range view.Apps {
		if a.Framework.Owner.YieldedTo != "" && !a.Stopped {
			yielded = append(yielded, a.ID)
		}
		// One confirmation covers all frameworks, so one warning is enough.
		if own := framework.OwnershipDoubt(a.Framework); doubt == "" && own != "" && a.Framework.Owner.Unconfirmed {
			doubt = "application " + a.ID + ": " + own
		}
	}
	warning := nodeadmin.JoinWarnings(doubt, hidden)
	if len(yielded) == 0 {
		return warning
	}
	return nodeadmin.JoinWarnings(warning, "another cluster owns the frameworks of these applications: "+
		fsmpb.Clip(strings.Join(yielded, ", "), 200)+`; see "Choose between two clusters" in docs/runbooks.md`)
}

// importSettings returns the settings that 'ha-dispatcher migrate' compares with those of the old dispatcher, or nil if
// they cannot be read.
func (c *Config) importSettings() *api.ImportSettings {
	credentials, err := mesosutil.CredentialsFrom(c.Spark.Lookup, c.env)
	if err != nil {
		return nil
	}
	policy, err := dispatcher.PolicyOf(c.Spark)
	if err != nil {
		return nil
	}
	return &api.ImportSettings{
		Node: c.ID, Principal: credentials.Principal(), Role: cmp.Or(sparkconf.Role.Raw(c.Spark), "*"), User: c.User,
		MaxDrivers: int64(policy.MaxDrivers), CountLaunched: policy.MaxDriversCountsLaunched,
	}
}
