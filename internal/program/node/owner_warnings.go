package node

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

// ownerWarning says if a copy of the cluster could not be recognized, or has the frameworks of applications.
func (n *Node) ownerWarning() (warning string) {
	if n.frameworkHidden.Load() && n.state.Framework().State == fsm.FrameworkSubscribed {
		warning = "Mesos does not show the nodes their own framework, so a restored copy of the cluster would take it over; " +
			"allow their principal to view it"
	}
	var yielded []string
	for a := range n.state.View().Apps {
		if a.Framework.Owner.YieldedTo != "" && !a.Stopped {
			yielded = append(yielded, a.ID)
		}
	}
	if len(yielded) == 0 {
		return warning
	}
	return nodeadmin.JoinWarnings(warning, "another cluster owns the frameworks of these applications: "+
		fsm.Clip(strings.Join(yielded, ", "), 200)+`; see "Choose between two clusters" in docs/runbooks.md`)
}
