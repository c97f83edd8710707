package ui

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// Every page begins with a line about the cluster's health, followed by an alert for each current problem. Both show
// this node's own view, so they also work without a leader.

// health is the one-line summary of the cluster at the top of every page.
type health struct {
	Grade    string // good, poor or bad
	Leader   string // ID of the leader; empty if none is known
	Nodes    string
	Down     string // names the nodes that are not up
	Mesos    string
	Warnings string // the number of warnings, as text; see pageRequest.warnings
}

// health grades the cluster. It is bad without a leader or with a serious alert about Mesos or a node, and poor if a
// node is down or there is a lesser such alert.
func (pr *pageRequest) health() health {
	var down []string
	for i := range pr.cluster.Nodes {
		switch n := &pr.cluster.Nodes[i]; {
		case pr.isUnreachable(n):
			down = append(down, n.ID+" unreachable")
		case !n.Healthy:
			down = append(down, n.ID+" unhealthy")
		}
	}
	nodes := len(pr.cluster.Nodes)
	h := health{
		Grade: "good", Leader: pr.cluster.Leader, Mesos: "Mesos connected",
		Nodes: fmt.Sprintf("%d of %d nodes up", nodes-len(down), nodes), Down: strings.Join(down, ", "),
	}
	mesos, warnings := pr.mesosAlerts(), pr.warnings()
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
	case len(down) > 0 || len(alerts) > 0:
		h.Grade = "poor"
	}
	return h
}

// alert is a banner about a problem that stops drivers from running, or soon will.
type alert struct {
	Serious bool
	Text    string // the problem
	Remedy  string // what to do about it, or details
	Command string // a command line that completes Remedy
	Link    string // to a page with details
}

// alerts returns all banners, in the order in which a page shows them.
func (pr *pageRequest) alerts() []alert {
	var out []alert
	if pr.cluster.Leader == "" {
		out = append(out, alert{
			Serious: true,
			Text:    "No leader is known: drivers cannot be submitted, killed or launched. Running drivers continue.",
			Remedy:  "A majority of the nodes must be running and able to reach each other.",
		})
	}
	out = append(out, pr.unreachableAlerts()...)
	out = append(out, pr.warnings()...)
	if full := pr.cluster.QueueFull; full != "" {
		subject := "No more drivers are accepted"
		if p := pr.view.Policy(); p.FairShares && !p.MaxDriversCountsLaunched {
			subject = "A queue accepts no more drivers"
		}
		out = append(out, alert{
			Text:   subject + ": " + full + ".",
			Remedy: "Kill drivers that can never run, add agents, or raise the limit on all nodes.",
		})
	}
	out = append(out, deadlockAlerts(pr.shownDeadlocks())...)
	return append(out, pr.mesosAlerts()...)
}

// maxContactAge is the age of the last contact up to which a node is known to respond. Nodes contact each other every
// second.
const maxContactAge = 2 * time.Second

// isUnreachable reports whether a node is unhealthy because it does not respond, and not because of a problem
// that it reports, such as a full disk.
func (pr *pageRequest) isUnreachable(n *api.ClusterNode) bool {
	responds := n.ID == pr.cfg.NodeID || pr.cfg.Clock().Sub(n.LastContact) < maxContactAge
	return !n.Healthy && (n.Problem == "" || !responds)
}

// unreachableAlerts returns one alert that names the nodes that this one cannot reach, or none if it reaches all.
func (pr *pageRequest) unreachableAlerts() []alert {
	var down []string
	for i := range pr.cluster.Nodes {
		if pr.isUnreachable(&pr.cluster.Nodes[i]) {
			down = append(down, pr.cluster.Nodes[i].ID)
		}
	}
	if len(down) == 0 {
		return nil
	}
	text := fmt.Sprintf("%d of %d nodes unreachable from here: %s.", len(down), len(pr.cluster.Nodes), strings.Join(down, ", "))
	return []alert{{Text: text, Link: "cluster"}}
}

// warnings returns the problems of the nodes that respond, a pause of the cluster, and the problems of certificates,
// tokens and agents.
func (pr *pageRequest) warnings() (out []alert) {
	if p := pr.cluster.Problem; p != "" {
		out = append(out, alert{
			Serious: true, Text: "This node is not part of the cluster, so this page may be out of date.",
			Remedy: p + ".", Link: "cluster",
		})
	}
	if p := pr.cluster.Paused; p != "" {
		out = append(out, alert{Text: "Paused:", Remedy: p + "."})
	}
	out = append(out, pr.certificateAlerts()...)
	out = append(out, pr.tokenAlerts()...)
	for _, warning := range wording.FailingAgentWarnings(pr.cluster.FailingAgents) {
		out = append(out, alert{Text: "Launches keep failing.", Remedy: warning, Link: "agents"})
	}
	for _, warning := range wording.PausedAgentWarnings(pr.cluster.PausedAgents) {
		out = append(out, alert{Text: "No new work is launched on paused agents.", Remedy: warning, Link: "agents"})
	}
	for i := range pr.cluster.Nodes {
		n := &pr.cluster.Nodes[i]
		if pr.isUnreachable(n) {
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
			// Don't repeat this node's own problem, which has an alert above.
			if text != "" && text != pr.cluster.Problem {
				out = append(out, alert{Serious: n.Differs && text == n.Problem, Text: name + ":", Remedy: text + ".", Link: "cluster"})
			}
		}
	}
	return out
}

// certificateAlerts returns at most one alert, about the most urgent of the certificates that are due for renewal. The
// certificates of all nodes usually expire together, and the cluster page lists them.
func (pr *pageRequest) certificateAlerts() []alert {
	due := slices.DeleteFunc(slices.Clone(pr.cluster.Certificates), func(c api.Certificate) bool { return c.Warning == "" })
	if len(due) == 0 {
		return nil
	}
	first := slices.MinFunc(due, func(a, b api.Certificate) int { return a.Expires.Compare(b.Expires) })
	sinceExpiry, verb := pr.cfg.Clock().Sub(first.Expires), "expires"
	if sinceExpiry > 0 {
		verb = "expired"
	}
	text := fmt.Sprintf("A certificate of node %s %s %s.", first.Node, verb, formatAge(sinceExpiry))
	if len(due) > 1 {
		text += fmt.Sprintf(" In all, %d certificates must be renewed.", len(due))
	}
	return []alert{{Serious: sinceExpiry > 0, Text: text, Remedy: first.Warning + ".", Link: "cluster"}}
}

// tokenAlerts returns at most one alert, about the token that expires first. It omits the token's name, which only
// operators may see.
func (pr *pageRequest) tokenAlerts() []alert {
	due := pr.cluster.ExpiringTokens
	if len(due) == 0 {
		return nil
	}
	verb := "expires"
	if due[0].Expired {
		verb = "expired"
	}
	text := fmt.Sprintf("A token that is in use %s %s.", verb, formatAge(pr.cfg.Clock().Sub(due[0].Expires)))
	if len(due) > 1 {
		text += fmt.Sprintf(" In all, %d tokens must be replaced.", len(due))
	}
	return []alert{{Text: text, Remedy: "Run 'ha-dispatcher cluster health' with the operate role to see which."}}
}

// maxDeadlockAlerts limits the alerts about deadlocks, because each user can have one.
const maxDeadlockAlerts = 3

// deadlockAlerts returns an alert for each of the first maxDeadlockAlerts deadlocks, and one with the total if there
// are more.
func deadlockAlerts(all []api.Deadlock) (out []alert) {
	for i, d := range all {
		if i == maxDeadlockAlerts {
			return append(out, alert{
				Text:   fmt.Sprintf("There are %d deadlocks in all.", len(all)),
				Remedy: "List them with", Command: "ha-dispatcher cluster health",
			})
		}
		kind := "Deadlock"
		if d.Probable {
			kind = "Probable deadlock"
		}
		out = append(out, alert{Serious: !d.Probable, Text: kind + ": " + d.Problem + ".", Remedy: "Remedy: " + d.Remedy + "."})
	}
	return out
}

// mesosAlerts returns at most one alert, which says why the dispatcher's framework cannot launch drivers.
func (pr *pageRequest) mesosAlerts() []alert {
	fw := pr.view.Framework()
	lastError := ""
	if st := pr.source.Status(); st.Leading && !st.Subscribed && st.Err != nil {
		lastError = " Last error: " + query.Redact(st.Err.Error()) + "."
	} else if fw.Message != "" {
		lastError = " Last error: " + query.Redact(fw.Message) + "."
	}
	if reason := pr.view.WhyRetired(); fw.Retired && !query.IsDefaultRetirement(reason) {
		return []alert{{Serious: true, Text: "Submissions are refused: " + query.Redact(reason) + "."}}
	}
	if fw.Retired {
		return []alert{{Serious: true, Text: "This cluster was retired: Spark's dispatcher has its framework again.",
			Remedy: "To undo that, stop Spark's dispatcher and run", Command: "ha-dispatcher cluster reinstate"}}
	}
	state := fw.State
	if state == fsm.FrameworkDisconnected && pr.cluster.Framework.RefusesDrivers {
		state = fsm.FrameworkNew // from the point of view of Mesos
	}
	switch state {
	case fsm.FrameworkSubscribed:
		return nil
	case fsm.FrameworkNew:
		return []alert{{Text: "Not registered with Mesos yet: submissions are refused until then.",
			Remedy: "Check that the Mesos master is running and that --master is correct." + lastError}}
	case fsm.FrameworkDisconnected:
		return []alert{{Text: "Not connected to Mesos: running drivers continue, queued ones wait.",
			Remedy: "The leader subscribes again as soon as a Mesos master responds." + lastError}}
	default:
		return []alert{{Serious: true,
			Text:   fmt.Sprintf("Framework %s is %s: it can no longer launch drivers.%s", fw.ID, fw.State, lastError),
			Remedy: "Register a new framework with", Command: "ha-dispatcher cluster reset-framework"}}
	}
}
