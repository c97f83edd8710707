package fsm

import (
	"math"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
)

// App is an application in client mode: a framework of its own, with executors.
// It is immutable: every change creates a new one. Its executors are separate
// records, so that a status update of one doesn't copy the others.
type App struct {
	ID        string
	Seq       uint64 // order of registration
	Name      string
	Spec      []byte // opaque to fsm
	User      string
	Framework Framework
	// Checkpoint means that its executors survive a restart of their agent. It is fixed at registration,
	// because Mesos ignores a change until its master restarts.
	Checkpoint bool `json:",omitempty"`

	Totals   []*ProfileTotal // requested executors by profile
	TotalsMs int64           // when they were last set
	Hosts    []string        // preferred, sorted; since command set 6, those of each profile are in Totals
	// TotalsClockMs is TotalsMs in log time if a profile prefers hosts.
	TotalsClockMs int64 `json:",omitempty"`
	// ExcludedHosts are the hosts that the driver excludes, sorted. The driver always replaces the
	// whole list.
	ExcludedHosts []string `json:",omitempty"`

	Exclusions       []*Exclusion // by agent, then by host
	MaxAgentFailures int32        // number of failures that exclude an agent; 0: never
	ExcludeMs        int64        // how long an exclusion lasts; 0: permanently

	NextNumber   uint64 // of the next executor; never reused
	NextEnd      uint64 // EndSeq of the next executor to end
	Stopped      bool
	StopReason   string
	RegisteredMs int64
	StoppedMs    int64

	// Only set if the application is hosted for a driver elsewhere.
	FailoverTimeoutMs int64  `json:",omitempty"` // how long the driver may be disconnected
	Heard             uint64 `json:",omitempty"` // number of heartbeats from the driver, including its registration
	HeardMs           int64  `json:",omitempty"` // timestamp of the latest heartbeat; only for display, as the nodes' clocks differ
	// SecretHash is the hash of the secret that the driver authenticates with, and SecretSalt is the salt
	// that the secret is derived from. Applications registered before SecretsSince have neither.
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
	// Spent is what its ended executors and tasks have held, if it has a driver in cluster mode; see View.Cost.
	Spent *fsmpb.Cost `json:",omitempty"`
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

// ExcludedByDriver is the reason of an exclusion from App.ExcludedHosts.
const ExcludedByDriver = "excluded by its driver"

// Excluded returns the exclusion that keeps executors off this agent, or nil.
// nowMs is in log time.
func (a *App) Excluded(agentID, host string, nowMs int64) *Exclusion {
	if _, found := slices.BinarySearch(a.ExcludedHosts, host); found {
		return &Exclusion{Host: host, Excluded: true, Reason: ExcludedByDriver}
	}
	for _, x := range a.Exclusions {
		if x.Excluded && !expired(x, nowMs) && (x.AgentId != "" && x.AgentId == agentID || x.AgentId == "" && x.Host == host) {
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

func expired(x *Exclusion, nowMs int64) bool { return x.UntilMs != 0 && x.UntilMs <= nowMs }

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
