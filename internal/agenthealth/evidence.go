package agenthealth

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// This file tells a bad agent from bad jobs. A failure alone says nothing, because broken jobs fail wherever they land. It
// counts against the agent if the same program works on another one, or if other teams fail there too.

const (
	// window is for how long a failure counts.
	window = time.Hour
	// jobsPerTeam is how many jobs of each of two teams must fail on an agent, if none of them is known to work elsewhere.
	jobsPerTeam = 2
	// batchMs is how long before a failed driver another one may have been submitted, and still count as the same version.
	batchMs = 60_000
)

// Agent has the recent launches on an agent.
type Agent struct {
	ID, Host string
	// Failures are the early failures after which nothing like them has worked there, the oldest first.
	Failures []*Launch

	launches   []*Launch
	exclusions fsm.AgentExclusions // those that cover it
}

// Evidence is what the recent launches say about the agents.
type Evidence struct {
	// Agents are those with a launch, by ID.
	Agents map[string]*Agent

	exclusions fsm.AgentExclusions
	nowMs      int64
	byProgram  map[program][]*Launch // those that have worked, by submittedMs; nil until isAgentsFault needs it
	teams      map[string]bool       // those with a launch
	numFailing map[string]int        // the results of numFailingFor
}

// Collect reads the launches of the last hour before now, which is wall-clock time like that of their records.
func Collect(v *fsm.View, now time.Time) *Evidence {
	e := &Evidence{
		Agents: make(map[string]*Agent), exclusions: v.AgentExclusions(), nowMs: now.UnixMilli(), numFailing: make(map[string]int),
		teams: make(map[string]bool),
	}
	covering := e.exclusions.Index()
	for l := range Launches(v, now.Add(-window)) {
		e.teams[l.Job.Team] = true
		if e.Agents[l.AgentID] == nil {
			e.Agents[l.AgentID] = &Agent{ID: l.AgentID, Host: l.AgentHost, exclusions: covering(l.AgentID, l.AgentHost)}
		}
		e.Agents[l.AgentID].launches = append(e.Agents[l.AgentID].launches, l)
	}
	for _, a := range e.Agents {
		slices.SortStableFunc(a.launches, func(a, b *Launch) int { return cmp.Compare(a.LaunchedMs, b.LaunchedMs) })
		for _, l := range a.launches {
			if l.failedEarly && !e.isForgiven(a, l) {
				a.Failures = append(a.Failures, l)
			}
		}
	}
	return e
}

// isForgiven reports whether an agent has been admitted since a failure, or has run a launch of the same team. A launch without
// an image says nothing about a failure with one, because the Docker daemon may be down.
func (e *Evidence) isForgiven(a *Agent, f *Launch) bool {
	admittedSince := func(x *fsm.AgentExclusion) bool { return x.UntilMs == 0 && x.SinceMs >= f.LaunchedMs && x.Team == "" }
	return slices.ContainsFunc(a.exclusions, admittedSince) || slices.ContainsFunc(a.launches, func(l *Launch) bool {
		return l.Job.Team == f.Job.Team && e.disproves(l, f) && (f.program().image == "" || l.program().image != "")
	})
}

// disproves reports whether l was launched no earlier than the failure f, and has got further.
func (e *Evidence) disproves(l, f *Launch) bool {
	return l.LaunchedMs >= f.LaunchedMs && l.works(f.proofMs(), e.nowMs)
}

// isAgentsFault reports whether Mesos has blamed the agent for a failure, or the same program works on another agent. That is
// shown by the job itself, or by a driver of its batch: one that was submitted after the failure may have been fixed.
func (e *Evidence) isAgentsFault(f *Launch) bool {
	if taskfault.AgentBroken(f.Last) {
		return true
	}
	if e.byProgram == nil {
		e.byProgram = make(map[program][]*Launch)
		for _, a := range e.Agents {
			for _, l := range a.launches {
				if l.works(marginMs, e.nowMs) {
					e.byProgram[l.program()] = append(e.byProgram[l.program()], l)
				}
			}
		}
		for _, all := range e.byProgram {
			slices.SortFunc(all, func(a, b *Launch) int { return cmp.Compare(a.submittedMs, b.submittedMs) })
		}
	}
	all := e.byProgram[f.program()]
	from := func(ms int64) int { return sort.Search(len(all), func(i int) bool { return all[i].submittedMs >= ms }) }
	batch := all[from(f.submittedMs-batchMs):from(max(f.EndedMs, f.submittedMs+1))]
	return slices.ContainsFunc(batch, func(l *Launch) bool {
		if l.AgentID == f.AgentID || !l.works(f.proofMs(), e.nowMs) {
			return false
		}
		if l.ID == f.ID {
			return l.EndedMs == 0 || l.EndedMs >= f.LaunchedMs
		}
		return !slices.ContainsFunc(e.Agents[l.AgentID].launches, func(o *Launch) bool { // it may fail there too
			return o.failedEarly && o.EndedMs >= f.submittedMs && o.program() == f.program()
		})
	})
}

// numFailingFor returns on how many agents a team has failures that are not known to be the agent's fault.
func (e *Evidence) numFailingFor(team string) int {
	n, known := e.numFailing[team]
	if known {
		return n
	}
	for _, a := range e.Agents {
		if slices.ContainsFunc(a.Failures, func(f *Launch) bool { return f.Job.Team == team && !e.isAgentsFault(f) }) {
			n++
		}
	}
	e.numFailing[team] = n
	return n
}

// blames reports whether some failures on one agent are enough to blame it.
func (e *Evidence) blames(failures []*Launch) bool {
	if countJobs(failures) < AgentLimit {
		return false
	}
	numTeams := 0
	for team, own := range byTeam(failures) {
		if countJobs(own) >= jobsPerTeam && e.numFailingFor(team) <= 1 {
			numTeams++
		}
	}
	return numTeams >= 2 || countJobs(where(failures, e.isAgentsFault)) >= AgentLimit
}

// concernsAll reports whether the failures on one agent say something about every team that uses the cluster. What fails for
// one team, as with its Unix user or its data, may work for the others.
func (e *Evidence) concernsAll(failures []*Launch) bool {
	return len(e.teams) == 1 || len(byTeam(failures)) > 1 ||
		slices.ContainsFunc(failures, func(f *Launch) bool { return taskfault.AgentBroken(f.Last) })
}

// IsFailing reports whether an operator should look at an agent: it is to blame for failures, or cannot even start jobs that
// have failed nowhere else.
func (e *Evidence) IsFailing(a *Agent) bool {
	notStarted := where(a.Failures, func(f *Launch) bool { return IsFailedLaunch(f.Attempt) && e.numFailingFor(f.Job.Team) <= 1 })
	return countJobs(notStarted) >= AgentLimit || e.blames(a.Failures)
}

// countJobs returns how many different jobs the launches belong to.
func countJobs(launches []*Launch) int {
	jobs := make(map[string]bool)
	for _, l := range launches {
		jobs[l.Job.ID] = true
	}
	return len(jobs)
}

// byTeam groups launches by their team.
func byTeam(launches []*Launch) map[string][]*Launch {
	teams := make(map[string][]*Launch)
	for _, l := range launches {
		teams[l.Job.Team] = append(teams[l.Job.Team], l)
	}
	return teams
}

// where returns the launches that match.
func where(launches []*Launch, match func(*Launch) bool) []*Launch {
	return slices.DeleteFunc(slices.Clone(launches), func(l *Launch) bool { return !match(l) })
}
