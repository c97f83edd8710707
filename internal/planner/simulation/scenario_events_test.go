package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// verbs has what can happen in a scenario. testdata/README.md describes each.
var verbs = map[string]func(*scenario, *event){
	"agent":    (*scenario).newAgent,
	"withhold": (*scenario).withhold,
	"release":  (*scenario).release,
	"minimum":  (*scenario).setMinimum,
	"drain":    (*scenario).drain,
	"role":     (*scenario).setRole,
	"master":   func(s *scenario, e *event) { s.delay = e.duration("delay") },
	"nodes":    (*scenario).configure,
	"queue":    func(s *scenario, e *event) { s.setLimit(e, api.QuotaChange{Queue: e.subject}) },
	"user":     func(s *scenario, e *event) { s.setLimit(e, api.QuotaChange{User: e.subject}) },
	"submit":   func(s *scenario, e *event) { s.newJob(e, cmp.Or(e.number("driver"), 1)) },
	"notebook": func(s *scenario, e *event) { s.newJob(e, 0) },
	"scale":    (*scenario).scale,
	"end":      (*scenario).endJob,
	"finish":   (*scenario).finishTasks,
	"starve":   (*scenario).starve,
	"refuse":   (*scenario).refuse,
	"others":   (*scenario).setOthers,
	"failover": func(s *scenario, _ *event) { s.lead() },
	"wait":     (*scenario).wait,
	"why":      func(s *scenario, e *event) { s.answer(e, s.job(e).reason()) },
	"where":    (*scenario).where,
	"which":    (*scenario).which,
	"held":     (*scenario).held,
}

// happen carries out an event. The leader starts once the cluster has been described.
func (s *scenario) happen(e *event) {
	do, found := verbs[e.verb]
	if !found {
		s.t.Fatalf("%s: unknown event", e.line)
	}
	if s.stop == nil && !slices.Contains([]string{"agent", "withhold", "role", "master", "nodes", "others"}, e.verb) {
		s.lead()
		s.run(slack)
	}
	do(s, e)
	if len(e.options) > 0 {
		s.t.Fatalf("%s: unknown options %v", e.line, e.options)
	}
}

func (s *scenario) job(e *event) *job {
	i := slices.IndexFunc(s.named, func(j *job) bool { return j.name == e.subject })
	if i < 0 {
		s.t.Fatalf("%s: unknown job", e.line)
	}
	return s.named[i]
}

func (s *scenario) agent(e *event) *agent {
	i := slices.IndexFunc(s.agents, func(a *agent) bool { return a.id == e.subject })
	if i < 0 {
		s.t.Fatalf("%s: unknown agent", e.line)
	}
	return s.agents[i]
}

func (s *scenario) configure(e *event) {
	reserve := option(e, "reserveForExecutors", parseFlag)
	s.noRoomForExecutors = reserve != nil && !*reserve
	s.fairShares = e.flag("fairShares")
}

func (s *scenario) newAgent(e *event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.addAgent(e.number("cores"))
	a.id, a.rack = e.subject, e.subject
	a.total.MemMiB = cmp.Or(e.number("memory"), a.total.MemMiB)
	a.total.GPUs = e.number("gpus")
	a.reservedFor = e.text("reserved")
}

func (s *scenario) withhold(e *event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.agent(e).withheld = true
}

func (s *scenario) release(e *event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.agent(e).withheld = false
}

func (s *scenario) setMinimum(e *event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.minimum = room.Size{MilliCores: 1000 * e.number("cores"), MemMiB: e.number("memory")}
}

func (s *scenario) drain(e *event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.agents, s.agent(e))
	s.agents = slices.Delete(s.agents, i, i+1)
}

func (s *scenario) setRole(e *event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := e.number("limit"); n > 0 {
		s.limits[e.subject] = 1000 * n
	}
	if n := e.number("guarantee"); n > 0 {
		s.guarantees[e.subject] = 1000 * n
	}
}

func (s *scenario) setOthers(e *event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.agent(e).others = room.Size{MilliCores: 1000 * e.number("cores")}
}

func (s *scenario) setLimit(e *event, change api.QuotaChange) {
	change.TotalCores = option(e, "total-cores", parseFloat)
	change.GuaranteedCores = option(e, "guaranteed-cores", parseFloat)
	change.GuaranteedMemoryMiB = option(e, "guaranteed-memory", parseInt)
	change.Firm = option(e, "firm", parseFlag)
	change.Weight = option(e, "weight", parseFloat)
	change.Paused = option(e, "paused", parseFlag)
	s.limit(change)
}

// newJob gives a job two seconds to start, so that the jobs of a file arrive in its order.
func (s *scenario) newJob(e *event, driver int64) {
	on := e.text("on")
	s.named = append(s.named, s.startAs(e.subject, spec{
		queue: e.text("queue"), user: e.text("user"), role: e.text("role"), rack: on, driverRack: on, port: e.text("port"),
		driver: driver, executors: e.number("executors"), cores: e.number("cores"), memory: e.number("memory"),
		fine: e.flag("fine-grained"), longTasks: true, startup: e.duration("startup"), work: forEver,
	}))
	s.run(2 * tick)
}

func (s *scenario) endJob(e *event) {
	s.job(e).end()
	s.jobs = slices.DeleteFunc(s.jobs, func(j *job) bool { return j.ended })
	s.run(tick)
}

func (s *scenario) scale(e *event) {
	totals := []api.ProfileTotal{{Total: e.number("executors")}}
	if cores := e.number("profile"); cores > 0 {
		totals = append(totals, api.ProfileTotal{Profile: 1, Total: 1, Cores: cores, MemoryMiB: 1024})
	}
	e.must(s.host.Load().SetTotals(s.t.Context(), s.job(e).name, api.AppTotals{Totals: totals}, dispatcher.Request{}))
	s.run(tick)
}

func (s *scenario) finishTasks(e *event) {
	for _, oldest := range s.job(e).live()[:e.number("oldest")] {
		s.finish(oldest.FrameworkID, oldest.TaskID())
	}
	time.Sleep(tick / 10) // the ends reach the log before their room is offered, so that they count for the shares
	s.run(tick)
}

func (s *scenario) starve(e *event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starved = append(s.starved, e.subject)
}

func (s *scenario) refuse(e *event) {
	app, _ := s.state.App(s.job(e).name)
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.framework(app.Framework.ID)
	f.suppressed = true
	clear(f.offers)
	f.client.Stream <- scheduler.EventDisconnected{Err: scheduler.ErrRefused}
}

func (s *scenario) wait(e *event) {
	d, err := time.ParseDuration(e.subject)
	e.must(err)
	s.run(d)
}

func (s *scenario) answer(e *event, text string) {
	s.answers = append(s.answers, e.line+"? "+cmp.Or(text, "-"))
}

func (s *scenario) where(e *event) {
	j := s.job(e)
	agents := make(map[string]bool)
	for _, c := range s.claims() {
		for _, r := range c.Rooms {
			if c.Name() == cmp.Or(j.id, j.name) {
				agents[r.Agent] = true
			}
		}
	}
	s.answer(e, strings.Join(slices.Sorted(maps.Keys(agents)), " "))
}

func (s *scenario) which(e *event) {
	var numbers []string
	for _, executor := range s.job(e).live() {
		numbers = append(numbers, "#"+executor.TaskID())
	}
	s.answer(e, strings.Join(numbers, " "))
}

func (s *scenario) held(e *event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	used, _ := s.allocated(false)
	withOffers, _ := s.allocated(true)
	a := s.agent(e)
	s.answer(e, fmt.Sprint(withOffers[a].Minus(used[a]).Cores(), " cores"))
}
