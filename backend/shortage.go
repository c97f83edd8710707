package backend

import (
	"cmp"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Users ask why an application lacks executors long after the leader has declined the offers. So the leader remembers a
// summary of each agent's latest offer, and computes a Shortage from these summaries on request. They are not
// replicated, and each leadership starts without any.

// Room is an amount of resources.
type Room struct{ Cores, MemMiB, GPUs float64 }

// roomIn sums the cores, memory and GPUs in a list of resources.
func roomIn(r []mesos.Resource) Room {
	return Room{mesosutil.ScalarSum(r, "cpus"), mesosutil.ScalarSum(r, "mem"), mesosutil.ScalarSum(r, "gpus")}
}

// Shortage says why an application does not get the executors that it wants.
type Shortage struct {
	Profile uint32         // the first resource profile that lacks executors; 0 is the default one
	Needs   Room           // what the next executor needs; Cores is 0 if it takes all of an agent's cores
	Paused  *fsm.Exclusion // the exclusion of AnyHost, if one is in force
	// Resources are the custom resources that an executor also needs, in Mesos' notation:
	// fpga:1;nic:2.
	Resources string
	// MaxCores and MaxGPUs report that spark.cores.max or spark.mesos.gpus.max prevents further
	// executors.
	MaxCores, MaxGPUs bool
	// OverLimit is what the next executor or task would add to the application's queue and user, if one
	// of their limits has no room for that. Otherwise it is zero.
	OverLimit fsm.Usage
	// Agents counts the agents by the reason why their latest offer to this leader was not used.
	// Agents with room count under the empty reason.
	Agents  map[Reason]int
	Largest Room // the room on the non-excluded agent with the most free cores, or GPUs if any are needed
	// Partial reports that Agents and Largest may leave out some agents, because the leader could not remember all.
	Partial bool
}

// agentSummary is what the leader remembers about an agent's latest offer.
type agentSummary struct {
	host   string
	reason Reason // why the offer was not used, or not used further
	free   Room   // what was left of the offer
}

const (
	// maxAgents is the maximum number of agents that are remembered for one application. Hosted applications also share
	// a limit; see board.Member.TryTrackAgents.
	maxAgents = 5000
	// maxAgentsWhenIdle replaces maxAgents while the application needs no offers, because a leader may host a thousand
	// such applications.
	maxAgentsWhenIdle = board.AgentsPerMember
)

// rememberAgents records what a plan leaves of each offer. Once the limit is reached, it only updates the agents that
// are already known.
func (app *application) rememberAgents(plan *offerPlan) {
	app.mu.Lock()
	defer app.mu.Unlock()
	full := false
	remember := func(id string, a agentSummary) {
		if _, known := app.agents[id]; !known {
			full = full || len(app.agents) >= maxAgents || !app.member.Load().TryTrackAgents(len(app.agents)+1)
			if full {
				app.agentsPartial = true
				return
			}
		}
		app.agents[id] = a
	}
	for i := range plan.Accepts {
		remember(plan.Accepts[i].AgentID, agentSummary{plan.Accepts[i].Host, plan.Accepts[i].reason, roomIn(plan.Accepts[i].left)})
	}
	for _, d := range plan.Declines {
		remember(d.offer.AgentID.Value, agentSummary{d.offer.Hostname, d.Reason, roomIn(d.offer.Resources)})
	}
}

// allAgents is the argument of forgetAgent that stands for every agent.
const allAgents = ""

// forgetAgent forgets the agent with this ID, or every agent if id is allAgents.
func (app *application) forgetAgent(id string) {
	app.mu.Lock()
	defer app.mu.Unlock()
	delete(app.agents, id)
	if id == allAgents {
		app.agents, app.agentsPartial = make(map[string]agentSummary), false
	}
	app.member.Load().TryTrackAgents(len(app.agents)) // within a term, a lower count always succeeds
}

// trimAgents forgets all agents if there are too many for an application that needs no offers. Mesos offers them again
// when the application needs more.
func (app *application) trimAgents() {
	app.mu.Lock()
	tooMany := app.agentsPartial || len(app.agents) > maxAgentsWhenIdle
	app.mu.Unlock()
	if tooMany {
		app.forgetAgent(allAgents)
	}
}

// countAgents returns Shortage.Agents, Largest and Partial for an executor with these needs. An agent's latest offer may
// be old, so its reason is corrected with what the state and the board know by now.
func (app *application) countAgents(a *fsm.App, needs Room, now time.Time) (counts map[Reason]int, largest Room, partial bool) {
	claimed := app.member.Load().BlockingClaims()
	app.mu.Lock()
	defer app.mu.Unlock()
	counts = make(map[Reason]int)
	for id, agent := range app.agents {
		if exclusionOf(a, id, agent.host, now.UnixMilli()) != nil { // perhaps since its last offer
			counts[framework.ReasonExcluded]++
			continue
		}
		switch agent.reason {
		case framework.ReasonStopping, framework.ReasonPaused, framework.ReasonLimit, framework.ReasonExcluded, framework.ReasonMaxCores,
			framework.ReasonMaxGPUs, framework.ReasonBatch, framework.ReasonNoTask,
			reasonOverLimit, reasonFirm: // these reasons say nothing about the agent's room
			agent = app.refreshAgent(id, agent, needs)
			if claimed[id] != nil {
				agent.reason, agent.free = reasonClaimed, Room{}
			}
		case reasonClaimed, framework.ReasonCores, framework.ReasonMemory: // a claim may have begun or been met since its last offer
			if claimed[id] != nil {
				agent.reason, agent.free = reasonClaimed, Room{}
			} else if agent.reason == reasonClaimed {
				agent.reason, agent.free = framework.ReasonCores, Room{}
			}
		}
		counts[agent.reason]++
		if agent.free.isLargerThan(largest, needs) {
			largest = agent.free
		}
	}
	return counts, largest, app.agentsPartial
}

// isLargerThan ranks two amounts for an executor with these needs: by GPUs if it needs any, then by cores, and then by
// memory.
func (r Room) isLargerThan(other, needs Room) bool {
	byGPUs := 0
	if needs.GPUs > 0 {
		byGPUs = cmp.Compare(r.GPUs, other.GPUs)
	}
	return cmp.Or(byGPUs, cmp.Compare(r.Cores, other.Cores), cmp.Compare(r.MemMiB, other.MemMiB)) > 0
}

// refreshAgent updates the summary of an agent whose offer was declined for a reason other than its room. The result
// has no reason if the agent still has room. It asks the board, because Mesos sends no offer to say that an agent has
// become full.
func (app *application) refreshAgent(id string, agent agentSummary, needs Room) agentSummary {
	free, full := app.member.Load().IsFull(id)
	if !full {
		return agentSummary{host: agent.host, free: agent.free}
	}
	agent.reason, agent.free = framework.ReasonMemory, Room{free.Cores(), float64(free.MemMiB), float64(free.GPUs)}
	if agent.free.Cores < max(needs.Cores, 1) {
		agent.reason = framework.ReasonCores
	}
	return agent
}
