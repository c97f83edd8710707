package fsm

import (
	"fmt"
	"math"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// App is an application, in client or cluster mode: a framework of its own, with executors.
// It is immutable: every change creates a new one. Its executors are separate
// records, so that a status update of one doesn't copy the others.
type App struct {
	ID        string
	Seq       uint64 // order of registration
	Name      string
	Spec      []byte // opaque to fsm
	User      string // the system user of its executors
	Framework Framework
	// Checkpoint means that its executors survive a restart of their agent. It is fixed at registration,
	// because Mesos ignores a change until its master restarts.
	Checkpoint bool `json:",omitempty"`

	Totals   []*ProfileTotal // requested executors by profile
	TotalsMs int64           // when Totals was last set
	Hosts    []string        // preferred, sorted; since command set 6, those of each profile are in Totals
	// TotalsClockMs is TotalsMs in log time if a profile prefers hosts.
	TotalsClockMs int64 `json:",omitempty"`
	// ExcludedHosts are the hosts that the driver excludes, sorted. The driver always replaces the
	// whole list.
	ExcludedHosts []string `json:",omitempty"`

	Exclusions       []*Exclusion // by agent, then by host
	MaxAgentFailures int32        // number of failures that exclude an agent; 0: never
	ExcludeMs        int64        // how long an exclusion lasts; 0: permanently

	NextNumber   uint64 // the number of the next executor; never reused
	NextEnd      uint64 // EndSeq of the next executor to end
	Stopped      bool   // it launches nothing more; see also Over
	StopReason   string
	RegisteredMs int64
	StoppedMs    int64

	// Only set if the application is hosted for a driver elsewhere.
	FailoverTimeoutMs int64  `json:",omitempty"` // how long the driver may be disconnected
	Heard             uint64 `json:",omitempty"` // number of heartbeats from the driver, including its registration
	HeardMs           int64  `json:",omitempty"` // timestamp of the latest heartbeat; only for display, as the nodes' clocks differ
	// SecretHash is the hash of the secret that the driver authenticates with, and SecretSalt is the salt
	// that the secret is derived from. Applications registered before command set 4 have neither.
	SecretHash, SecretSalt []byte `json:",omitempty"`
	// FineGrained means that the application launches tasks, each on the Mesos
	// executor of its agent, instead of executors.
	FineGrained    bool             `json:",omitempty"`
	AgentExecutors []*AgentExecutor `json:",omitempty"` // by agent id
	// Agents lists, by id, the agents that have run executors and so may hold
	// shuffle files.
	Agents []*Agent `json:",omitempty"`
	// RegisteredBy is the name of the client that registered the application, if it was known. User is the
	// system user of the executors.
	RegisteredBy string `json:",omitempty"`
	// Origin is zero if an earlier release registered the application.
	Origin Origin `json:",omitzero"`
	// Owner is set for hosted applications since command set 7. Older ones get it with their next heartbeat.
	Owner *AppOwner `json:",omitempty"`
	// Options is nil unless a program has chosen some.
	Options *fsmpb.AppOptions `json:",omitempty"`
	// Spent is what its ended executors and tasks have held, if it has a driver in cluster mode or a Summary; see View.Cost.
	Spent *fsmpb.Cost `json:",omitempty"`
	// Summary is set for hosted applications in client mode since command set 13.
	Summary *fsmpb.AppSummary `json:",omitempty"`
}

// Agent is an agent on which an application has run executors.
type Agent = fsmpb.Agent

// AgentExecutor is a fine-grained application's Mesos executor on an agent.
type AgentExecutor = fsmpb.AgentExecutor

// OnAgent returns a fine-grained application's Mesos executor on an agent, or nil.
func (a *App) OnAgent(agentID string) *AgentExecutor {
	if i, found := findAgentExecutor(a.AgentExecutors, agentID); found {
		return a.AgentExecutors[i]
	}
	return nil
}

// ProfileTotal is the requested number of executors with a resource profile.
type ProfileTotal = fsmpb.ProfileTotal

// HostTasks is a host with the number of tasks whose data it has.
type HostTasks = fsmpb.HostTasks

// Exclusion records failures on an agent or a host, and whether it is excluded.
type Exclusion = fsmpb.Exclusion

// Unlimited is the total of an application that takes everything it is offered.
const Unlimited = math.MaxInt32

// Total returns the requested number of executors with a profile.
func (a *App) Total(profile uint32) int64 {
	for _, p := range a.Totals {
		if p.Profile == profile {
			return p.Total
		}
	}
	return 0
}

// PreferredHosts returns the sorted names of the hosts that any profile prefers.
func (a *App) PreferredHosts() []string {
	names := slices.Clone(a.Hosts)
	for _, p := range a.Totals {
		for _, h := range p.Hosts {
			names = append(names, h.Host)
		}
	}
	return sortedSet(names)
}

// Excluded returns the exclusion that keeps executors off this agent, or nil. An exclusion applies to one agent if it
// has an agent id, and otherwise to all agents of its host. nowMs is in log time.
func (a *App) Excluded(agentID, host string, nowMs int64) *Exclusion {
	if _, found := slices.BinarySearch(a.ExcludedHosts, host); found {
		return &Exclusion{Host: host, Excluded: true, Reason: fsmpb.ExcludedByDriver}
	}
	for _, x := range a.Exclusions {
		applies := (x.AgentId != "" && x.AgentId == agentID) || (x.AgentId == "" && x.Host == host)
		if x.Excluded && !exclusionExpired(x, nowMs) && applies {
			return x
		}
	}
	return nil
}

// NotBeforeMs returns the earliest time, in log time, for the next launch on an
// agent where recent launches have not succeeded. 0 means at once.
func (a *App) NotBeforeMs(agentID string) int64 {
	if i, found := findExclusion(a.Exclusions, agentID, ""); found {
		return a.Exclusions[i].NotBeforeMs
	}
	return 0
}

// Hosted reports whether the nodes host this application for a driver elsewhere.
func (a *App) Hosted() bool { return a.FailoverTimeoutMs > 0 }

// Over reports whether the application has ended permanently: it is stopped, and Mesos has removed its
// framework or never had it.
func (a *App) Over() bool {
	if !a.Stopped {
		return false
	}
	switch a.Framework.State {
	case FrameworkTornDown, FrameworkRemoved:
		return true
	}
	// A subscription needs an id, so only a new framework has none.
	return a.Framework.State == FrameworkNew && a.Framework.ID == ""
}

// App returns the application with this id.
func (v *View) App(id string) (*App, bool) {
	a, found := v.records.apps.Get(id)
	return ifShown(v, a, found)
}

// Apps visits the applications by id.
func (v *View) Apps(visit func(*App) bool) {
	visit = onlyShown(v, visit)
	v.records.apps.Scan(func(_ string, a *App) bool { return visit(a) })
}

// App returns the application with this id, without the cost of a View.
func (s *State) App(id string) (*App, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.records.apps.Get(id)
}

// The limits of applications. Like maxCommand, they are part of the log's contract, so changing one needs a new command set.
const (
	maxApps       = 10_000 // including those that have ended and are still kept
	maxProfiles   = 1000   // per application
	maxHosts      = 10_000 // in a list of preferred or excluded hosts
	maxExclusions = 10_000 // per application; also limits App.Agents, and the cluster's AgentExclusions
	maxName       = 255    // bytes in a host name, agent id or framework id
)

// validateApp returns why an application can't be registered, or "" if it can.
func validateApp(c *fsmpb.RegisterApp) string {
	switch {
	case validateDriverID(c.AppId) != "":
		return "application: " + validateDriverID(c.AppId)
	case len(c.Name)+len(c.User) > maxText, len(c.FrameworkId) > maxName:
		return "name, user or framework id of the application are too long"
	case c.MaxAgentFailures < 0:
		return "number of failures that exclude an agent is negative"
	case !validTime(c.ExcludeMs):
		return "time for which an agent is excluded is out of range"
	}
	return validateTotals(c.Totals)
}

// validateTotals returns what is wrong with the requested totals or with any of the lists of hosts, or "" if all are valid.
func validateTotals(totals []*ProfileTotal, hosts ...[]string) string {
	if len(totals) > maxProfiles {
		return fmt.Sprintf("more than %d resource profiles", maxProfiles)
	}
	var profiles []uint32
	var preferred []string // the hosts of all profiles so far
	for _, p := range totals {
		first := len(preferred)
		for _, h := range p.Hosts {
			preferred = append(preferred, h.Host)
			if h.Tasks < 1 || h.Tasks > Unlimited {
				return fmt.Sprintf("number of tasks that prefer a host is %d; it must lie between 1 and %d", h.Tasks, Unlimited)
			}
		}
		if len(sortedSet(preferred[first:])) < len(p.Hosts) {
			return fmt.Sprintf("a preferred host of profile %d comes twice", p.Profile)
		}
		switch {
		case p.Total < 0 || p.Total > Unlimited:
			return fmt.Sprintf("total of profile %d is %d; it must lie between 0 and %d", p.Profile, p.Total, Unlimited)
		case p.Cores < 0, p.HeapMib < 0, p.MemMib < 0, p.Gpus < 0,
			p.Cores > Unlimited, p.HeapMib > Unlimited, p.MemMib > Unlimited, p.Gpus > Unlimited, len(p.Resources) > maxName:
			return fmt.Sprintf("resources of profile %d are out of range", p.Profile)
		case slices.Contains(profiles, p.Profile):
			return fmt.Sprintf("profile %d comes twice", p.Profile)
		}
		profiles = append(profiles, p.Profile)
	}
	for _, names := range append(hosts, preferred) {
		if len(names) > maxHosts {
			return fmt.Sprintf("more than %d preferred or excluded hosts", maxHosts)
		}
		if slices.ContainsFunc(names, func(h string) bool { return h == "" || len(h) > maxName }) {
			return fmt.Sprintf("the name of a host is empty or longer than %d bytes", maxName)
		}
	}
	return ""
}

// appToPB converts an application for a snapshot. It and appFromPB must copy every field, or a node that restores a
// snapshot would differ from one that applied the log.
func appToPB(a *App) *fsmpb.App {
	return &fsmpb.App{
		Id: a.ID, Seq: a.Seq, Name: a.Name, Spec: a.Spec, User: a.User,
		Framework: frameworkToPB(a.Framework), Checkpoint: a.Checkpoint,
		Totals: a.Totals, TotalsMs: a.TotalsMs, Hosts: a.Hosts, TotalsClockMs: a.TotalsClockMs,
		Exclusions: a.Exclusions, MaxAgentFailures: a.MaxAgentFailures, ExcludeMs: a.ExcludeMs,
		NextNumber: a.NextNumber, NextEnd: a.NextEnd,
		Stopped: a.Stopped, StopReason: a.StopReason, RegisteredMs: a.RegisteredMs, StoppedMs: a.StoppedMs,
		FailoverTimeoutMs: a.FailoverTimeoutMs, Heard: a.Heard, HeardMs: a.HeardMs,
		FineGrained: a.FineGrained, AgentExecutors: a.AgentExecutors, Agents: a.Agents, ExcludedHosts: a.ExcludedHosts,
		SecretSalt: a.SecretSalt, SecretHash: a.SecretHash, RegisteredBy: a.RegisteredBy, Origin: originToPB(a.Origin),
		Owner: a.Owner, Options: a.Options, Spent: a.Spent, Summary: a.Summary,
	}
}

// appFromPB is the inverse of appToPB.
func appFromPB(p *fsmpb.App) *App {
	return &App{
		ID: p.Id, Seq: p.Seq, Name: p.Name, Spec: p.Spec, User: p.User,
		Framework: frameworkFromPB(p.Framework), Checkpoint: p.Checkpoint,
		Totals: p.Totals, TotalsMs: p.TotalsMs, Hosts: p.Hosts, TotalsClockMs: p.TotalsClockMs,
		Exclusions: p.Exclusions, MaxAgentFailures: p.MaxAgentFailures, ExcludeMs: p.ExcludeMs,
		NextNumber: p.NextNumber, NextEnd: p.NextEnd,
		Stopped: p.Stopped, StopReason: p.StopReason, RegisteredMs: p.RegisteredMs, StoppedMs: p.StoppedMs,
		FailoverTimeoutMs: p.FailoverTimeoutMs, Heard: p.Heard, HeardMs: p.HeardMs,
		FineGrained: p.FineGrained, AgentExecutors: p.AgentExecutors, Agents: p.Agents, ExcludedHosts: p.ExcludedHosts,
		SecretSalt: p.SecretSalt, SecretHash: p.SecretHash, RegisteredBy: p.RegisteredBy, Origin: originFromPB(p.Origin),
		Owner: p.Owner, Options: p.Options, Spent: p.Spent, Summary: p.Summary,
	}
}
