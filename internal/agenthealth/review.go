package agenthealth

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file begins and ends exclusions. An agent that is to blame, and on which nothing has worked since, is excluded for
// everybody, unless only one of several teams fails there. Blame takes time, in which a queue could drain into the agent. So a
// team whose jobs keep failing there leaves it at once, which costs the other teams nothing.

const (
	// firstExclusion doubles with each further exclusion in a row, up to maxExclusion, or maxTeamExclusion for one team.
	firstExclusion   = time.Minute
	maxExclusion     = time.Hour
	maxTeamExclusion = 8 * time.Minute
	// abandonedAfter is when the exclusion of an agent that no job has tried is deleted. The agent may be gone.
	abandonedAfter = 24 * time.Hour
	// maxBadAgents is on how many agents a team's jobs may fail before the jobs are the likelier cause.
	maxBadAgents = 2
)

// Duration returns how long an exclusion after failures lasts before its trial.
func Duration(x *fsm.AgentExclusion) time.Duration {
	const maxDoublings = 10 // keeps the shift from overflowing
	d := firstExclusion << min(max(x.Count, 1)-1, maxDoublings)
	if x.Team != "" {
		return min(d, maxTeamExclusion)
	}
	return min(d, maxExclusion)
}

// Review has what the exclusions depend on.
type Review struct {
	*Evidence
	LogTime time.Time
	// InCluster has the IDs of the agents that can take work. At most half of them are excluded for any team.
	InCluster map[string]bool
	// Describe returns the error of a failure.
	Describe func(*fsm.Attempt) string

	numExcluded map[string]int // see countExcluded
}

// Changes returns how the exclusions must change. It adds at most one, because that changes how many more are allowed.
// pending means that the result can change with time alone.
func (r Review) Changes() (changes []*fsmpb.ChangeAgentExclusion, pending bool) {
	for _, x := range r.exclusions {
		if next := r.revise(x); next != x {
			changes = append(changes, &fsmpb.ChangeAgentExclusion{Old: x, Next: next})
		}
		pending = pending || !x.Paused
	}
	r.numExcluded = r.countExcluded()
	for _, id := range slices.Sorted(maps.Keys(r.Agents)) {
		if a := r.Agents[id]; len(changes) == 0 && countJobs(a.Failures) >= AgentLimit {
			pending = true
			if c := r.judge(a); c != nil {
				changes = append(changes, c)
			}
		}
	}
	return changes, pending
}

// judge returns the change that excludes an agent for everybody or for one team, or nil.
func (r Review) judge(a *Agent) *fsmpb.ChangeAgentExclusion {
	unanswered := where(a.Failures, func(f *Launch) bool {
		return !slices.ContainsFunc(a.launches, func(l *Launch) bool { return r.disproves(l, f) })
	})
	if r.mayExclude(a, "") && r.concernsAll(unanswered) && r.blames(unanswered) {
		return r.exclude(r.exclusionOf(a, ""), "", unanswered)
	}
	teams := byTeam(a.Failures)
	for _, team := range slices.Sorted(maps.Keys(teams)) {
		old := r.exclusionOf(a, team)
		recent := where(teams[team], func(f *Launch) bool { return f.LaunchedMs > old.GetSinceMs() })
		if countJobs(recent) >= AgentLimit && r.mayExclude(a, team) && !r.isBroken(team) {
			return r.exclude(old, team, recent)
		}
	}
	return nil
}

// exclusionOf returns the exclusion of an agent for exactly this team, even if it has ended, or nil.
func (r Review) exclusionOf(a *Agent, team string) *fsm.AgentExclusion {
	if i := slices.IndexFunc(a.exclusions, func(x *fsm.AgentExclusion) bool { return x.AgentId == a.ID && x.Team == team }); i >= 0 {
		return a.exclusions[i]
	}
	return nil
}

// countExcluded returns how many agents of the cluster are excluded for each team that has an exclusion, and under "", for the others.
func (r Review) countExcluded() map[string]int {
	agents := map[string]map[string]bool{"": {}}
	for _, x := range r.exclusions {
		if x.UntilMs != 0 && r.InCluster[x.AgentId] {
			if agents[x.Team] == nil {
				agents[x.Team] = make(map[string]bool)
			}
			agents[x.Team][x.AgentId] = true
		}
	}
	counts := make(map[string]int)
	for team, own := range agents {
		counts[team] = len(agents[""])
		for id := range own {
			if !agents[""][id] {
				counts[team]++
			}
		}
	}
	return counts
}

// mayExclude reports whether an agent is in service for a team, or for everybody if that is "", and whether each team that would
// lose it keeps half of the agents.
func (r Review) mayExclude(a *Agent, team string) bool {
	for t, n := range r.numExcluded {
		if (t == "" || t == team || team == "") && n >= len(r.InCluster)/2 && r.exclusionOf(a, t).GetUntilMs() == 0 {
			return false
		}
	}
	return !slices.ContainsFunc(a.exclusions, func(x *fsm.AgentExclusion) bool {
		return x.Paused || (x.UntilMs != 0 && (x.Team == "" || x.Team == team))
	})
}

// isBroken reports whether a team's jobs fail on so many agents that they must be at fault themselves.
func (r Review) isBroken(team string) bool {
	return r.numFailingFor(team) > max(min(len(r.InCluster)/2, maxBadAgents), 1)
}

// exclude returns the change that begins the exclusion which follows old, after these failures. old may be nil.
func (r Review) exclude(old *fsm.AgentExclusion, team string, failures []*Launch) *fsmpb.ChangeAgentExclusion {
	last := failures[len(failures)-1]
	x := &fsm.AgentExclusion{
		AgentId: last.AgentID, Host: last.AgentHost, Team: team, SinceMs: r.nowMs, Count: old.GetCount() + 1,
		Failures: uint32(len(failures)), Reason: r.Describe(last.Attempt), Job: last.ID, Queue: last.Queue,
	}
	if old.GetUntilMs() != 0 {
		x.Failures += old.Failures
		x.TrialMs = old.TrialMs
	}
	x.UntilMs = r.LogTime.Add(Duration(x)).UnixMilli()
	for _, f := range failures {
		x.TrialMs = max(x.TrialMs, f.proofMs())
	}
	return &fsmpb.ChangeAgentExclusion{Old: old, Next: x}
}

// revise returns what becomes of an exclusion: x itself, its replacement, or nil.
func (r Review) revise(x *fsm.AgentExclusion) *fsm.AgentExclusion {
	age := time.Duration(r.nowMs-x.SinceMs) * time.Millisecond
	switch {
	case x.Paused, x.UntilMs == 0 && age < window:
		return x
	case x.UntilMs == 0, age > abandonedAfter && x.TrialJob == "":
		return nil
	}
	launches := cmp.Or(r.Agents[x.AgentId], new(Agent)).launches
	var trial *Launch // the trial job's first failure, or else its latest launch
	works := false
	for _, l := range launches {
		if l.LaunchedMs <= x.SinceMs || (x.Team != "" && l.Job.Team != x.Team) {
			continue
		}
		works = works || l.works(x.TrialMs, r.nowMs) // also of a job that fits no other agent
		if l.Job.ID == x.TrialJob && (trial == nil || !trial.failedEarly) {
			trial = l
		}
	}
	switch {
	case works, x.Team != "" && r.isBroken(x.Team):
		return &fsm.AgentExclusion{AgentId: x.AgentId, Host: x.Host, Team: x.Team, SinceMs: r.nowMs, Count: x.Count}
	case x.TrialJob == "", trial != nil && trial.EndedMs == 0:
		return x
	case trial != nil && trial.failedEarly && !r.isBroken(trial.Job.Team):
		return r.exclude(x, x.Team, []*Launch{trial}).Next
	}
	next := proto.CloneOf(x) // the trial has shown nothing, so another job gets its turn
	next.TrialJob = ""
	return next
}
