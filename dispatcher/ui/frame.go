package ui

import (
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
)

// frame contains what all pages have in common.
type frame struct {
	Name    string // of the template
	Title   string
	Root    string
	Search  string
	HasApps bool              // this node hosts applications
	Runs    bool              // there are schedules
	Agents  bool              // this node lists agents
	Login   string            // link for visitors who get more buttons if they log in
	Orders  map[string]string // the sort parameters, which a search keeps
	Alerts  []alert
	Health  health
	Read    freshness
	Foot    foot
	Style   string
	Icon    string
	Live    live
	Body    any
}

// live is what keeps the page up to date.
type live struct {
	Stream string // of events; empty if the visitor has paused the page
	Switch string // link that pauses or resumes
	Script string
	Others []elsewhere
}

// alert reports a problem that stops drivers from running, or soon will.
type alert struct {
	Serious bool
	Text    string
	Remedy  string
	Command string
	Link    string // to a page with details
}

// freshness describes how current the page is.
type freshness struct {
	Node, Leader string
	Leads        bool
	Stale        bool
	At           stamp
	Other        string // the same page with the other consistency
}

type foot struct{ Version, Zone string }

func (v *pageRequest) frame(name string, body any) frame {
	now := v.cfg.Clock().In(v.cfg.Location)
	f := frame{
		Name: name, Title: v.title, Root: v.root(), Search: v.search, HasApps: v.cfg.Applications != nil, Agents: v.cfg.Agents != nil, Body: body,
		Foot:  foot{Version: v.cfg.Version, Zone: now.Format("MST (UTC-07:00)")},
		Style: staticURL("style.css"), Icon: staticURL("icon.svg"), Live: v.live(), Orders: v.orders(),
	}
	if v.cfg.Actions && v.actor().User == "" && !v.mayOperate() {
		f.Login = v.loginLink()
	}
	if v.view == nil {
		return f
	}
	f.Alerts, f.Health, f.Runs = v.alerts(), v.health(), v.view.HasSchedules()
	f.Read = freshness{
		Node: v.cfg.NodeID, Leader: v.members.Leader, Leads: v.members.Leader != "" && v.members.Leader == v.cfg.NodeID,
		Stale: v.consistency == dispatcher.Stale, At: v.at(now.UnixMilli()),
	}
	if f.Read.Stale {
		f.Read.Other = v.with("consistency", "linearizable")
	} else {
		f.Read.Other = v.with("consistency", "")
	}
	return f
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
