package node

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// This file connects the list of agents (query.AgentList) to its sources.

// newAgents creates the list of agents. role is the dispatcher's Mesos role, and clock may be nil.
func (n *Node) newAgents(role string, clock func() time.Time) *query.AgentList {
	if clock == nil {
		clock = time.Now
	}
	cfg := query.AgentListConfig{Fetch: n.master().Agents, View: n.state.View, Role: role, Clock: clock, GPUs: n.driverGPUs}
	if n.host != nil {
		cfg.Apps = n.excludingApps
	}
	return query.NewAgentList(cfg)
}

// agentListWait is how long a request waits for the master's first list of agents. It is below the clients' timeout, so
// that they get the agents from the log if the master hangs.
const agentListWait = 12 * time.Second

// listAgents is query.AgentList.Agents with that limit.
func (n *Node) listAgents(ctx context.Context, caller query.Caller, params url.Values) (api.AgentList, error) {
	ctx, cancel := context.WithTimeout(ctx, agentListWait)
	defer cancel()
	return n.agents.Agents(ctx, caller, params)
}

// excludingApps returns the hosted applications that exclude agents, in the order of their registration.
func (n *Node) excludingApps(v *fsm.View) (list api.AppList) {
	var apps []*fsm.App
	for a := range v.Apps {
		if len(a.Exclusions) > 0 && !a.Over() {
			apps = append(apps, a)
		}
	}
	slices.SortFunc(apps, func(a, b *fsm.App) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, a := range apps {
		if status, err := n.host.App(v, a.ID); err == nil { // otherwise it is not hosted
			list.Applications = append(list.Applications, status)
		}
	}
	return list
}

// driverGPUs returns how many GPUs a driver has asked for, or 0 if its submission cannot be read. The driver's record
// doesn't have that number.
func (n *Node) driverGPUs(d *fsm.Driver) float64 {
	desc, err := n.service.Description(d)
	if err != nil {
		return 0
	}
	need, err := desc.Requirements()
	if err != nil {
		return 0
	}
	return need.GPUs
}
