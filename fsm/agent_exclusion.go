package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file stores which agents are out of service, for drivers and applications alike. The leader decides when failures
// begin and end an exclusion (package agenthealth), and its planner obeys them. agent.go has an application's own exclusions.

// AgentExclusion keeps new work off an agent. One that has ended is kept for a while: earlier failures no longer count, and
// the next exclusion is longer. It must not be modified.
type AgentExclusion = fsmpb.AgentExclusion

// AgentExclusions has at most one exclusion for each agent and team, and one for each host. It must not be modified.
type AgentExclusions []*AgentExclusion

// AgentExclusions returns the exclusions of agents, including those that have ended.
func (v *View) AgentExclusions() AgentExclusions { return v.scalars.agentExclusions }

// AgentExclusions is like View.AgentExclusions, without the cost of a View.
func (s *State) AgentExclusions() AgentExclusions {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.scalars.agentExclusions
}

// JobRef identifies a job and its team.
type JobRef struct {
	ID   string // that of the driver or, in client mode, of the application
	Team string // the job's queue or, if that is the default one, its user
}

// Ref returns the job of a driver.
func (d *Driver) Ref() JobRef { return JobRef{d.ID, Team(d.Queue, d.User)} }

// Ref returns the job of an application, which in cluster mode is that of its driver.
func (a *App) Ref() JobRef {
	return JobRef{cmp.Or(DriverOfTask(a.Owner.GetTaskId()), a.ID), Team(a.Owner.GetQueue(), a.Owner.GetUser())}
}

// Team returns JobRef.Team for the jobs of a queue and a user.
func Team(queue, user string) string {
	if queue == "" || queue == "default" {
		return "user " + user
	}
	return "queue " + queue
}

// covers reports whether x concerns an agent, for any team.
func covers(x *AgentExclusion, agentID, host string) bool {
	if x.AgentId == "" {
		return strings.EqualFold(x.Host, host)
	}
	return x.AgentId == agentID
}

// Index returns a function that finds the exclusions which cover an agent, without searching the list. The caller may modify
// the slice that it gets.
func (list AgentExclusions) Index() func(agentID, host string) AgentExclusions {
	byName := make(map[string]AgentExclusions)
	for _, x := range list {
		name := cmp.Or(x.AgentId, strings.ToLower(x.Host))
		byName[name] = append(byName[name], x)
	}
	return func(agentID, host string) AgentExclusions {
		return slices.DeleteFunc(slices.Concat(byName[agentID], byName[strings.ToLower(host)]), func(x *AgentExclusion) bool {
			return !covers(x, agentID, host)
		})
	}
}

// Barring returns the exclusion that keeps a job off an agent at the log time nowMs, preferably a pause, or nil. Once an
// exclusion's time is up, one job may try the agent (see beginTrial), and the exclusion then bars all others.
func (list AgentExclusions) Barring(job JobRef, agentID, host string, nowMs int64) (barring *AgentExclusion) {
	for _, x := range list {
		switch {
		case !covers(x, agentID, host):
		case x.Paused:
			return x
		case !restricts(x, job):
		case nowMs < x.UntilMs, x.TrialJob != "" && x.TrialJob != job.ID:
			barring = x
		}
	}
	return barring
}

// restricts reports whether x follows failures, has not ended, and applies to a job's team.
func restricts(x *AgentExclusion, job JobRef) bool {
	return x.UntilMs != 0 && (x.Team == "" || x.Team == job.Team)
}

// beginTrial records a job that is launched on an agent as the one that tries it, if an exclusion waits for that. It needs
// no gate, because earlier command sets have no exclusions.
func (t *txn) beginTrial(agentID string, job interface{ Ref() JobRef }) {
	for i, x := range t.scalars.agentExclusions {
		if x.AgentId == agentID && x.TrialJob == "" && x.UntilMs <= t.logMs() && restricts(x, job.Ref()) {
			list := slices.Clone(t.scalars.agentExclusions)
			list[i] = proto.CloneOf(x)
			list[i].TrialJob = job.Ref().ID
			t.scalars.agentExclusions = list
		}
	}
}

// applyChangeAgentExclusion begins, prolongs, ends or deletes an exclusion.
func applyChangeAgentExclusion(t *txn, c *fsmpb.ChangeAgentExclusion) *fsmpb.Result {
	x := cmp.Or(c.Next, c.Old)
	if x.GetAgentId()+x.GetHost() == "" || proto.Size(x) > 2*maxText {
		return refuse(CodeMalformed, "an exclusion must name an agent, and have at most %d bytes", 2*maxText)
	}
	var stored *AgentExclusion
	var list AgentExclusions
	for _, o := range t.scalars.agentExclusions {
		if o.AgentId == x.AgentId && o.Team == x.Team && covers(o, x.AgentId, x.Host) {
			stored = o
		} else {
			list = append(list, o)
		}
	}
	switch {
	case !proto.Equal(stored, c.Old):
		return refuse(CodeConflict, "the exclusion of agent %s has changed", x.AgentId)
	case c.Next == nil:
	case stored == nil && len(list) >= maxExclusions:
		return refuse(CodeQueueFull, "%d agents are excluded already", len(list))
	default:
		list = append(list, x)
	}
	t.scalars.agentExclusions = list
	name := cmp.Or(x.Host, x.AgentId)
	switch {
	case x.Team != "": // it does not concern the cluster, and the team's queue may be private
	case c.Next.GetUntilMs() > stored.GetUntilMs():
		t.publishEvent(&ClusterEvent{What: fsmpb.JournalAgentExcluded, Subject: name, Message: fmt.Sprintf("after %d failures", x.Failures)})
	case c.Next != nil && c.Next.UntilMs == 0 && stored.GetUntilMs() != 0:
		t.publishEvent(&ClusterEvent{What: fsmpb.JournalAgentAdmitted, Subject: name})
	}
	return ok()
}

// applyPauseAgent pauses or resumes an agent, or all agents of a host. It replaces all their exclusions by a single one: a pause or,
// to resume them, an exclusion that has ended, so that earlier failures no longer count.
func applyPauseAgent(t *txn, c *fsmpb.PauseAgent) *fsmpb.Result {
	if c.AgentId+c.Host == "" || proto.Size(c) > maxText {
		return refuse(CodeMalformed, "a pause must name an agent, and have at most %d bytes with its note", maxText)
	}
	x := &AgentExclusion{AgentId: c.AgentId, Host: c.Host, SinceMs: t.timeMs, Paused: c.Paused, Reason: c.Note, User: c.User}
	var list AgentExclusions
	for _, o := range t.scalars.agentExclusions {
		switch {
		case covers(x, o.AgentId, o.Host):
		case !c.Paused && o.Paused && covers(o, c.AgentId, c.Host):
			return refuse(CodeConflict, "the whole host is paused; run 'ha-dispatcher agents resume %s'", o.Host)
		default:
			list = append(list, o)
		}
	}
	if len(list) >= maxExclusions {
		return refuse(CodeQueueFull, "%d agents are paused or excluded already; resume some", len(list))
	}
	list = append(list, x)
	t.scalars.agentExclusions = list
	e := &ClusterEvent{What: fsmpb.JournalAgentResumed, Subject: cmp.Or(c.AgentId, c.Host), User: c.User, Message: c.Note}
	if c.Paused {
		e.What = fsmpb.JournalAgentPaused
	}
	t.publishEvent(e)
	return ok()
}
