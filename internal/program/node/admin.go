package node

import (
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Program describes the dispatcher to package nodeadmin.
func Program() nodeadmin.Program {
	return nodeadmin.Program{
		MachineName: MachineName, Version: fsm.CommandVersion,
		Machine: func() raftstore.Machine { return EmptyMachine() }, Trailer: upload.Inspecting(func(string) {}),
	}
}

// ViewOf translates a node's answer for package nodeadmin. The members keep their order.
func ViewOf(c *api.Cluster) nodeadmin.View {
	v := nodeadmin.View{Cluster: c.ID, Leader: c.Leader, Outside: c.Problem, Checked: c.Checked}
	if c.Leader == "" {
		v.NotReady = "it knows no leader"
	}
	for _, n := range c.Nodes {
		v.Members = append(v.Members, nodeadmin.Member{Incomplete: n.LacksFiles > 0, Member: raftstore.Member{
			ID: n.ID, Voter: n.Voter, Healthy: n.Healthy, LastContact: n.LastContact,
			Problem: n.Problem, CannotLead: n.CannotLead, Warning: n.Warning,
		}})
	}
	return v
}
