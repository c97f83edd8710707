package backend

import (
	"cmp"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Hosted applications share a cluster with each other and with drivers, under limits and guarantees. The planner's
// board decides who gets room. This file has the application's side: it tells the board what the application
// wants, and leaves alone the room that others have claimed. An application that is not hosted has a nil board.Member,
// which allows everything.

// The reasons that apply only to hosted applications.
const (
	reasonOverLimit Reason = "reached a limit of its queue or user"
	reasonClaimed   Reason = board.ReasonClaimed
	reasonFirm      Reason = "left to a firm guarantee"
)

// claimedRefusal is how long Mesos is asked to withhold room that another job has claimed. It is shorter than
// planner.OfferTTL, so that the room is offered again before the planner stops counting it as free.
var claimedRefusal = planner.OfferTTL * 4 / 5

// requestRoom shows the board the offers that the session holds, and tells it what the application would launch next.
// It revives offers if the board says that declined ones have become useful.
func (app *application) requestRoom(s *framework.Session, req board.Request) board.Response {
	member := app.member.Load()
	if offers := s.Offers(); len(offers) > 0 {
		member.ObserveOffers(offers, app.subscribedForGPUs())
	}
	resp := member.SetRequest(req)
	if resp.Revive {
		s.Revive()
	}
	return resp
}

// mustAwaitMaster reports whether the application must hold its offers unused for a moment, because the board is
// waiting for the Mesos master's list of agents. If so, it schedules the session's next step.
func (app *application) mustAwaitMaster(s *framework.Session) bool {
	wait := app.member.Load().LaunchDelay()
	if wait > 0 {
		s.WakeIn(wait)
	}
	return wait > 0
}

// withdrawRequest tells the board that the application wants no room.
func (app *application) withdrawRequest() { app.member.Load().SetRequest(board.Request{}) }

// forPlanner returns what the planner must know of the application: which offers it gets, the sizes of its executors
// and tasks, and its own limits.
func (s *Settings) forPlanner() planner.App {
	firstRole := cmp.Or(s.Framework.Roles...)
	return planner.App{
		OfferScope: planner.OfferScope{Role: cmp.Or(firstRole, "*"), AcceptsGPUs: s.Framework.GPUs},
		Executor:   s.smallestExecutor, MaxCores: s.CoresMax, MaxGPUs: s.MaxGPUs, Task: room.Of(float64(s.TaskCPUs), 0, 0),
	}
}

// smallestExecutor implements planner.App.Executor. It returns what the smallest executor of a profile needs, and
// whether that executor grows to take all free cores of its agent. t is nil in fine-grained mode, where the need
// excludes the tasks.
func (s *Settings) smallestExecutor(t *fsm.ProfileTotal) (out planner.Need, elastic bool) {
	var n need
	out = planner.Need{Size: room.Of(s.AgentExecutorCores, float64(s.MemoryMiB), 0), Constraints: s.Constraints, Ports: s.Ports}
	if t != nil {
		n = s.need(t)
		out.Size = room.OfUsage(s.minExecutorUsage(t)).Plus(room.Size{GPUs: n.gpus})
	}
	if len(s.Ports)+len(n.custom) > 0 {
		out.Predicate = func(_ *planner.Agent, free []mesos.Resource) bool {
			// The planner passes nil if the agent's free resources don't count.
			if free == nil {
				return true
			}
			return !n.lacksCustom(free) && mesosutil.CheckPorts(s.Ports, mesosutil.RangeValues(free, mesosutil.PortsResource))
		}
	}
	return out, t != nil && n.cores == 0
}

// yieldClaimedAgents finds the agents in a plan that the application leaves to other jobs. It asks the board to wake
// the application when it may use them, and lengthens the refusal of their offers to claimedRefusal. Mesos offers an
// agent to only one framework in each allocation round, so many applications that asked again soon would keep the agent
// from the job that has claimed it.
func (app *application) yieldClaimedAgents(allowed planner.Allowance, plan *offerPlan) {
	watchIfYielded := func(reason Reason, agent string) bool {
		_, claim := allowed.ClaimedByOthers(agent, nil)
		fullAndClaimed := claim != nil && (reason == framework.ReasonCores || reason == framework.ReasonMemory)
		if reason != reasonFirm && reason != reasonClaimed && !fullAndClaimed {
			return false
		}
		app.member.Load().WatchAgent(agent)
		return true
	}
	for i := range plan.Declines {
		if d := &plan.Declines[i]; watchIfYielded(d.Reason, d.offer.AgentID.Value) {
			d.Refuse = &claimedRefusal
		}
	}
	for i := range plan.Accepts {
		watchIfYielded(plan.Accepts[i].reason, plan.Accepts[i].AgentID)
	}
}
