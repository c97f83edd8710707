package ui

import (
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// health is the one-line cluster summary shown at the top of every page.
type health struct {
	Grade    string // good, poor or bad
	Leader   string
	Nodes    string
	Mesos    string
	Warnings string // how many there are about nodes, certificates and tokens
}

func (v *pageRequest) health() health {
	nodes, up := len(v.members.Nodes), 0
	for _, n := range v.members.Nodes {
		if n.Healthy {
			up++
		}
	}
	h := health{Grade: "good", Leader: v.members.Leader, Nodes: fmt.Sprintf("%d of %d nodes up", up, nodes), Mesos: "Mesos connected"}
	mesos, warnings := v.mesosAlerts(), v.warnings()
	if len(mesos) > 0 || h.Leader == "" { // only a leader connects
		h.Mesos = "Mesos not connected"
	}
	if len(warnings) > 0 {
		h.Warnings = wording.Count(float64(len(warnings)), "warning")
	}
	alerts := slices.Concat(mesos, warnings)
	switch {
	case h.Leader == "" || slices.ContainsFunc(alerts, func(a alert) bool { return a.Serious }):
		h.Grade = "bad"
	case up < nodes || len(alerts) > 0:
		h.Grade = "poor"
	}
	return h
}

// alert reports a problem that stops drivers from running, or soon will.
type alert struct {
	Serious bool
	Text    string
	Remedy  string
	Command string
	Link    string // to a page with details
}

func (v *pageRequest) alerts() []alert {
	var out []alert
	if v.members.Leader == "" {
		out = append(out, alert{Serious: true, Text: "No leader is known: drivers cannot be submitted, killed or launched. Running drivers continue.",
			Remedy: "A majority of the nodes must be running and able to reach each other."})
	}
	out = append(out, v.unreachableAlerts()...)
	out = append(out, v.warnings()...)
	if full := v.members.QueueFull; full != "" {
		out = append(out, alert{Text: "No more drivers are accepted: " + full + ".", Remedy: "Kill drivers that can never run, add agents, or raise the limit on all nodes."})
	}
	out = append(out, deadlockAlerts(v.members.Deadlocks)...)
	return append(out, v.mesosAlerts()...)
}

// maxContactAge is the age of the last contact up to which a node is known to respond. Nodes contact each other every second.
const maxContactAge = 2 * time.Second

// unreachable reports whether a node is unhealthy because it does not respond, and not because of a problem
// that it reports, such as a full disk.
func (v *pageRequest) unreachable(n *api.ClusterNode) bool {
	responds := n.ID == v.cfg.NodeID || v.cfg.Clock().Sub(n.LastContact) < maxContactAge
	return !n.Healthy && (n.Problem == "" || !responds)
}

// unreachableAlerts counts the nodes that this one cannot reach.
func (v *pageRequest) unreachableAlerts() []alert {
	down := 0
	for i := range v.members.Nodes {
		if v.unreachable(&v.members.Nodes[i]) {
			down++
		}
	}
	if down == 0 {
		return nil
	}
	return []alert{{Text: fmt.Sprintf("%d of %d nodes unreachable from here.", down, len(v.members.Nodes)), Link: "cluster"}}
}

// warnings returns the problems of the nodes that respond, and those of certificates and tokens.
func (v *pageRequest) warnings() (out []alert) {
	if p := v.members.Problem; p != "" {
		out = append(out, alert{Serious: true, Text: "This node is not part of the cluster, so this page may be out of date.", Remedy: p + ".", Link: "cluster"})
	}
	out = append(out, v.certificateAlerts()...)
	out = append(out, v.tokenAlerts()...)
	for i := range v.members.Nodes {
		n := &v.members.Nodes[i]
		if v.unreachable(n) {
			continue
		}
		name := "Node " + n.ID
		if !n.Healthy {
			name += " is unhealthy"
		}
		if n.CannotLead != "" {
			out = append(out, alert{Text: "Node " + n.ID + " cannot lead:", Remedy: n.CannotLead + ".", Link: "cluster"})
		}
		for _, text := range []string{n.Problem, n.Warning} {
			if text != "" && text != v.members.Problem {
				out = append(out, alert{Serious: n.Differs && text == n.Problem, Text: name + ":", Remedy: text + ".", Link: "cluster"})
			}
		}
	}
	return out
}

// certificateAlerts describes the most urgent of the certificates that are due for renewal. Those of all nodes
// usually expire together, and the cluster page lists them.
func (v *pageRequest) certificateAlerts() []alert {
	due := slices.DeleteFunc(slices.Clone(v.members.Certificates), func(c api.Certificate) bool { return c.Warning == "" })
	if len(due) == 0 {
		return nil
	}
	first := slices.MinFunc(due, func(a, b api.Certificate) int { return a.Expires.Compare(b.Expires) })
	since, verb := v.cfg.Clock().Sub(first.Expires), "expires"
	if since > 0 {
		verb = "expired"
	}
	text := fmt.Sprintf("A certificate of node %s %s %s.", first.Node, verb, age(since))
	if len(due) > 1 {
		text += fmt.Sprintf(" In all, %d certificates must be renewed.", len(due))
	}
	return []alert{{Serious: since > 0, Text: text, Remedy: first.Warning + ".", Link: "cluster"}}
}

// tokenAlerts describes the token that expires first. It omits the name, which only operators may see.
func (v *pageRequest) tokenAlerts() []alert {
	due := v.members.ExpiringTokens
	if len(due) == 0 {
		return nil
	}
	verb := "expires"
	if due[0].Expired {
		verb = "expired"
	}
	text := fmt.Sprintf("A token that is in use %s %s.", verb, age(v.cfg.Clock().Sub(due[0].Expires)))
	if len(due) > 1 {
		text += fmt.Sprintf(" In all, %d tokens must be replaced.", len(due))
	}
	return []alert{{Text: text, Remedy: "Run 'ha-dispatcher cluster health' with the operate role to see which."}}
}

// deadlocksShown limits the alerts about deadlocks, because each user can have one.
const deadlocksShown = 3

func deadlockAlerts(all []api.Deadlock) (out []alert) {
	for i, d := range all {
		if i == deadlocksShown {
			return append(out, alert{Text: fmt.Sprintf("There are %d deadlocks in all.", len(all)), Remedy: "List them with", Command: "ha-dispatcher cluster health"})
		}
		kind := "Deadlock"
		if d.Probable {
			kind = "Probable deadlock"
		}
		out = append(out, alert{Serious: !d.Probable, Text: kind + ": " + d.Problem + ".", Remedy: "Remedy: " + d.Remedy + "."})
	}
	return out
}

func (v *pageRequest) mesosAlerts() []alert {
	fw := v.view.Framework()
	because := ""
	if st := v.d.Status(); st.Leading && !st.Subscribed && st.Err != nil {
		because = " Last error: " + query.Redact(st.Err.Error()) + "."
	} else if fw.Message != "" {
		because = " Last error: " + query.Redact(fw.Message) + "."
	}
	if why := v.view.WhyRetired(); fw.Retired && why != fsm.RetiredReason {
		return []alert{{Serious: true, Text: "Submissions are refused: " + query.Redact(why) + "."}}
	}
	if fw.Retired {
		return []alert{{Serious: true, Text: "This cluster was retired: Spark's dispatcher has its framework again.",
			Remedy: "To undo that, stop Spark's dispatcher and run", Command: "ha-dispatcher cluster reinstate"}}
	}
	state := fw.State
	if state == fsm.FrameworkDisconnected && v.members.Framework.RefusesDrivers {
		state = fsm.FrameworkNew // from the point of view of Mesos
	}
	switch state {
	case fsm.FrameworkSubscribed:
		return nil
	case fsm.FrameworkNew:
		return []alert{{Text: "Not registered with Mesos yet: submissions are refused until then.",
			Remedy: "Check that the Mesos master is running and that --master is correct." + because}}
	case fsm.FrameworkDisconnected:
		return []alert{{Text: "Not connected to Mesos: running drivers continue, queued ones wait.",
			Remedy: "The leader subscribes again as soon as a Mesos master responds." + because}}
	default:
		return []alert{{Serious: true, Text: fmt.Sprintf("Framework %s is %s: it can no longer launch drivers.%s", fw.ID, fw.State, because),
			Remedy: "Register a new framework with", Command: "ha-dispatcher cluster reset-framework"}}
	}
}
