package backend

import (
	"cmp"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Room is an amount of resources.
type Room struct{ Cores, MemMiB, GPUs float64 }

func roomIn(r []mesos.Resource) Room {
	return Room{mesosutil.ScalarSum(r, "cpus"), mesosutil.ScalarSum(r, "mem"), mesosutil.ScalarSum(r, "gpus")}
}

// Shortage says why an application does not get the executors that it wants.
type Shortage struct {
	Profile uint32
	Needs   Room // of the next executor; Cores is 0 if it takes all of an agent's cores
	Paused  *fsm.Exclusion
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
	Largest Room // of the non-excluded agent with the most free cores, or GPUs if any are needed
	// Partial reports that Agents and Largest may leave out some agents, because the leader could not remember all.
	Partial bool
}

// seen is what a leader remembers about an agent's offer, because offers are declined at once and
// users ask later.
type seen struct {
	host   string
	reason Reason
	free   Room
}

const (
	// maxAgents bounds how many agents are remembered for each application. Hosted ones also share a bound.
	maxAgents = 5000
	// maxAgentsWhenIdle is the bound while it needs none, because a leader may host a thousand such applications.
	maxAgentsWhenIdle = board.AgentsPerMember
)

// remember notes what a plan leaves of the offers.
func (c *application) remember(plan *Plan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	full := false
	note := func(id string, a seen) {
		if _, known := c.agents[id]; !known {
			if full = full || len(c.agents) >= maxAgents || !c.member.Load().TryTrackAgents(len(c.agents)+1); full {
				c.partial = true
				return
			}
		}
		c.agents[id] = a
	}
	for i := range plan.Accepts {
		note(plan.Accepts[i].AgentID, seen{plan.Accepts[i].Host, plan.Accepts[i].reason, roomIn(plan.Accepts[i].left)})
	}
	for _, d := range plan.Declines {
		note(d.offer.AgentID.Value, seen{d.offer.Hostname, d.Reason, roomIn(d.offer.Resources)})
	}
}

// forget forgets an agent, or all of them.
func (c *application) forget(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.agents, id); id == "" {
		c.agents, c.partial = make(map[string]seen), false
	}
	c.member.Load().TryTrackAgents(len(c.agents))
}

// trimAgents forgets the agents of a large cluster. They are offered again when the application needs more.
func (c *application) trimAgents() {
	c.mu.Lock()
	large := c.partial || len(c.agents) > maxAgentsWhenIdle
	c.mu.Unlock()
	if large {
		c.forget("")
	}
}

// countAgents fills in why the agents were not used.
func (c *application) countAgents(out *Shortage, a *fsm.App, now time.Time) {
	claimed := c.member.Load().BlockingClaims()
	c.mu.Lock()
	defer c.mu.Unlock()
	out.Partial = c.partial
	for id, g := range c.agents {
		if exclusionOf(a, id, g.host, now.UnixMilli()) != nil { // perhaps since its last offer
			out.Agents[ReasonExcluded]++
			continue
		}
		switch g.reason {
		case ReasonStopping, ReasonPaused, ReasonLimit, ReasonExcluded, ReasonMaxCores, ReasonMaxGPUs, ReasonBatch, ReasonNoTask,
			reasonTotals, reasonFirm: // no fault of the agent
			g = c.sinceOffer(id, g, out.Needs)
			if claimed[id] != nil {
				g.reason, g.free = reasonClaimed, Room{}
			}
			out.Agents[g.reason]++
		case reasonClaimed, ReasonCores, ReasonMemory: // a claim may have begun or been met since its last offer
			if claimed[id] != nil {
				g.reason, g.free = reasonClaimed, Room{}
			} else if g.reason == reasonClaimed {
				g.reason, g.free = ReasonCores, Room{}
			}
			out.Agents[g.reason]++
		default:
			out.Agents[g.reason]++
		}
		gpus := 0
		if out.Needs.GPUs > 0 {
			gpus = cmp.Compare(g.free.GPUs, out.Largest.GPUs)
		}
		if cmp.Or(gpus, cmp.Compare(g.free.Cores, out.Largest.Cores), cmp.Compare(g.free.MemMiB, out.Largest.MemMiB)) > 0 {
			out.Largest = g.free
		}
	}
}

// sinceOffer returns what has become of an agent that had room when it was offered. Mesos says nothing once it is full.
func (c *application) sinceOffer(id string, g seen, needs Room) seen {
	free, full := c.member.Load().IsFull(id)
	if !full {
		return seen{host: g.host, free: g.free}
	}
	g.reason, g.free = ReasonMemory, Room{free.Cores(), float64(free.MemMiB), float64(free.GPUs)}
	if g.free.Cores < max(needs.Cores, 1) {
		g.reason = ReasonCores
	}
	return g
}
