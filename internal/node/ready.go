package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
)

// This file implements /readyz. A node is ready if it knows a leader, the framework is subscribed to Mesos, and the
// node's state is up to date. /readyz?exclude=mesos leaves Mesos out, because a node accepts submissions without it.

// Check is the result of one readiness check.
type Check struct {
	Name    string `json:"name"`
	OK      bool   `json:"ok"`
	Message string `json:"message,omitempty"`
}

// catchUpTimeout is how long checkState lets the node catch up with every acknowledged write.
const catchUpTimeout = 2 * time.Second

// Ready reports whether this node can accept submissions and has caught up with every acknowledged write. The
// checks say what is wrong if it is not ready.
func (n *Node) Ready(ctx context.Context) (bool, []Check) { return n.checkReady(ctx, true) }

// checkReady is Ready, with or without the check of Mesos.
func (n *Node) checkReady(ctx context.Context, withMesos bool) (bool, []Check) {
	checks := []Check{n.checkLeader()}
	if checks[0].OK { // only a leader subscribes to Mesos
		if withMesos {
			checks = append(checks, n.checkMesos())
		}
		checks = append(checks, n.checkState(ctx))
	}
	return !slices.ContainsFunc(checks, func(c Check) bool { return !c.OK }), checks
}

// checkLeader checks that this node takes part in a cluster that has a leader. If there is none, the message lists the
// unhealthy members.
func (n *Node) checkLeader() Check {
	if reason := n.store.Status().Waiting; reason != "" {
		return Check{"leader", false, reason}
	}
	m, term, known := n.store.Leader()
	if !known {
		reason := "no leader is known; a majority of the nodes must be up and reach each other"
		for _, m := range n.store.Status().Members {
			if !m.Healthy {
				reason += fmt.Sprintf("; %s: %s", m.ID, cmp.Or(m.Problem, "no response"))
			}
		}
		return Check{"leader", false, reason}
	}
	return Check{"leader", true, fmt.Sprintf("%s in term %d", m.ID, term)}
}

// checkState checks that this node has applied every acknowledged write, and has its vote if it is meant to.
func (n *Node) checkState(ctx context.Context) Check {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if _, err := n.store.Linearize(ctx); err != nil {
		return Check{"state", false, "this node has not caught up with the others yet: " + err.Error()}
	}
	if err := nodeadmin.CheckVote(ctx, n.store); err != nil {
		return Check{"state", false, err.Error()}
	}
	return Check{"state", true, "up to date"}
}

// checkMesos checks that the dispatcher's framework is subscribed. A follower goes by the replicated state. The leader
// also looks at its own connection, which may have failed since the state was last written.
func (n *Node) checkMesos() Check {
	fw := n.state.Framework()
	switch st := n.leader.Status(); {
	case fw.Retired, fw.State == fsm.FrameworkRemoved, fw.State == fsm.FrameworkTornDown: // no leader can subscribe
	case st.Leading && !st.Subscribed:
		message := "the leader is not subscribed to mesos at " + n.cfg.masterText()
		if st.Err != nil {
			message += ": " + st.Err.Error()
		}
		return Check{Name: "mesos", Message: message}
	}
	return Check{Name: "mesos", OK: fw.State == fsm.FrameworkSubscribed, Message: n.describeFramework(fw)}
}

// describeFramework describes the replicated state of the dispatcher's framework.
func (n *Node) describeFramework(fw fsm.Framework) string {
	switch {
	case fw.Retired:
		return n.state.View().WhyRetired()
	case fw.State == fsm.FrameworkSubscribed:
		return fmt.Sprintf("framework %s subscribed at %s", fw.ID, fw.Master)
	case fw.State == fsm.FrameworkNew:
		if err := n.service.AwaitsImport(); err != nil {
			return err.Error()
		}
		return fmt.Sprintf("no leader has subscribed to mesos at %s yet", n.cfg.masterText())
	case fw.State == fsm.FrameworkRemoved, fw.State == fsm.FrameworkTornDown:
		return fmt.Sprintf("framework %s is %s: run 'ha-dispatcher cluster reset-framework' to continue", fw.ID, fw.State)
	case fw.Message != "":
		return fmt.Sprintf("framework is %s: %s", fw.State, fw.Message)
	}
	return fmt.Sprintf("framework is %s", fw.State)
}

// serveReady responds with the result of Ready as JSON, and with status 503 if the node is not ready.
func (n *Node) serveReady(w http.ResponseWriter, r *http.Request) {
	ready, checks := n.checkReady(r.Context(), r.URL.Query().Get("exclude") != "mesos")
	w.Header().Set("Content-Type", "application/json")
	if !ready {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"ready": ready, "node": n.cfg.ID, "checks": checks})
}
