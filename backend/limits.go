package backend

import (
	"cmp"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// The reasons that apply only to hosted applications.
const (
	reasonTotals  Reason = "reached a limit of its queue or user"
	reasonClaimed Reason = board.ReasonClaimed
	reasonFirm    Reason = "left to a firm guarantee"
)

// yieldFor is how long claimed room is refused. Offers must come again before the planner stops counting them.
var yieldFor = planner.OfferTTL * 4 / 5

// ask tells the other hosted applications what this one wants, and shows them its offers.
func (c *application) ask(s *framework.Session, w board.Request) board.Response {
	member := c.member.Load()
	if offers := s.Offers(); len(offers) > 0 {
		member.ObserveOffers(offers, c.subscribedForGPUs())
	}
	answer := member.SetRequest(w)
	if answer.Revive {
		s.Revive()
	}
	return answer
}

// awaitsMaster reports whether the application must keep its offers for a moment, until the leader knows what they are needed for.
func (c *application) awaitsMaster(s *framework.Session) bool {
	wait := c.member.Load().LaunchDelay()
	if wait > 0 {
		s.WakeIn(wait)
	}
	return wait > 0
}

// wantNothing withdraws what the application has asked for.
func (c *application) wantNothing() { c.member.Load().SetRequest(board.Request{}) }

// forPlanner describes the application.
func (s *Settings) forPlanner() planner.App {
	return planner.App{
		OfferScope: planner.OfferScope{Role: cmp.Or(cmp.Or(s.Framework.Roles...), "*"), AcceptsGPUs: s.Framework.GPUs},
		Executor:   s.smallestExecutor, MaxCores: s.CoresMax, MaxGPUs: s.MaxGPUs, Task: room.Of(float64(s.TaskCPUs), 0, 0),
	}
}

// smallestExecutor is planner.App.Executor.
func (s *Settings) smallestExecutor(t *fsm.ProfileTotal) (out planner.Need, elastic bool) {
	var n need
	out = planner.Need{Size: room.Of(s.AgentExecutorCores, float64(s.MemoryMiB), 0), Constraints: s.Constraints, Ports: s.Ports}
	if t != nil {
		n = s.need(t)
		out.Size = room.OfUsage(s.least(t)).Plus(room.Size{GPUs: n.gpus})
	}
	if len(s.Ports)+len(n.custom) > 0 {
		out.Predicate = func(_ *planner.Agent, free []mesos.Resource) bool {
			return free == nil || !n.lacks(free) && mesosutil.CheckPorts(s.Ports, mesosutil.RangeValues(free, mesosutil.PortsResource))
		}
	}
	return out, t != nil && n.cores == 0
}

// yield tells the board which agents the application leaves to others, and refuses those for longer. Mesos offers an
// agent to one framework in each round, so many that ask again soon would keep it from the one that has claimed it.
func (c *application) yield(allowed planner.Allowance, plan *Plan) {
	yields := func(why Reason, agent string) bool {
		_, by := allowed.ClaimedByOthers(agent, nil)
		if why != reasonFirm && why != reasonClaimed && (by == nil || why != ReasonCores && why != ReasonMemory) {
			return false
		}
		c.member.Load().WatchAgent(agent)
		return true
	}
	for i := range plan.Declines {
		if d := &plan.Declines[i]; yields(d.Reason, d.offer.AgentID.Value) {
			d.Refuse = &yieldFor
		}
	}
	for i := range plan.Accepts {
		yields(plan.Accepts[i].reason, plan.Accepts[i].AgentID)
	}
}
