package planner

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// Under fair shares, an application whose owner holds less than its fair share claims busy room for all the executors that
// make up the difference, one in each of its turns. If it claimed for one at a time, a backlog of small jobs would take the rest
// of the room again and again, and each executor would cost a whole wait.
//
// Only the first of these rooms can keep its place (see Claim.keepsPlace). Whoever has an earlier turn may use the others.

// noteDeficit is for an application that has found no free room for an executor. It reports whether that executor is within its
// owner's fair share. If so, the application's wait outlasts its launches. On a large cluster, enough room becomes free by chance
// every few seconds, so it would otherwise never have waited long enough to claim.
func (p *planning) noteDeficit(j *job, next launch) bool {
	s := p.shares
	b := s.backlogs[j.owner]
	// It rounds to whole executors. Nobody but its driver knows how many tasks a fine-grained application has.
	if j.app.FineGrained || b.held.ShareOf(s.total)+next.ShareOf(s.total)/2 > s.fairShareOf(b) {
		return false
	}
	j.hasDeficit = true
	if timers := p.out.Jobs[j.key()]; timers != nil && timers.Stage == StageGrowing {
		timers.hasDeficit = true
	}
	return true
}

// claimDeficit lets an application that has a claim add the room of recent work for one more executor, and reports whether it did.
func (p *planning) claimDeficit(j *job, next []launch) bool {
	isClaimant := slices.Contains(p.agentClaimants, j)
	if !isClaimant && p.isClaimedAlready(j, nil) {
		return false
	}
	o := (&search{planning: p, job: j, level: reclaimRecent}).find(next)
	if o == nil {
		return false
	}
	p.addToClaim(j, o)
	p.shares.numClaims++
	if !isClaimant {
		p.agentClaimants = append(p.agentClaimants, j)
	}
	return true
}

// competition says who competes for the cluster with the jobs of one priority. Those with a lower priority get nothing.
type competition struct {
	priority float64
	weights  float64                   // of the queues that compete
	users    map[*queueShare]int       // how many backlogs compete in each queue
	kept     map[*queueShare]room.Size // what the other backlogs of each queue hold
	outside  room.Size                 // the part of kept that is in queues that don't compete
}

func (s *shares) competitionAt(priority float64) *competition {
	c := &competition{priority: priority, users: map[*queueShare]int{}, kept: map[*queueShare]room.Size{}}
	for _, b := range s.backlogs {
		switch {
		case !b.competes:
			c.kept[b.parent] = c.kept[b.parent].Plus(b.held)
		case b.priority >= priority:
			c.users[b.parent]++
			if c.users[b.parent] == 1 {
				c.weights += b.parent.weight
			}
		}
	}
	for q, held := range c.kept {
		if c.users[q] == 0 {
			c.outside = c.outside.Plus(held)
		}
	}
	return c
}

// fairShareOf returns the part of the cluster that a backlog would hold in the end if all that compete kept wanting more. The
// others keep what they hold, which counts toward their queue's share.
func (s *shares) fairShareOf(b *backlog) float64 {
	if s.competition == nil || s.competition.priority != b.priority {
		s.competition = s.competitionAt(b.priority)
	}
	c := s.competition
	if c.users[b.parent] == 0 { // a holder goes first in the turn of another backlog, which may be after its own
		return 0
	}
	ofQueue := (1 - c.outside.ShareOf(s.total)) * b.parent.weight / c.weights
	return (ofQueue - c.kept[b.parent].ShareOf(s.total)) / float64(c.users[b.parent])
}

// dropUsedRooms removes from a job's previous rooms those on which it has launched executors since the claim prev. Its other
// rooms then stay on their agents, where a part of each may be free already.
func (p *planning) dropUsedRooms(j *job, prev *Claim) {
	p.visitLive(j.App, func(e *fsm.Executor) bool {
		if e.Number >= prev.numLaunched {
			j.dropPreviousRoom(Room{Agent: e.AgentID})
		}
		return true
	})
}
