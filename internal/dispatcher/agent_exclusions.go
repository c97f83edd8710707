package dispatcher

import (
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file takes agents out of service: on an operator's request, and on the leader by the rules of package agenthealth.

const (
	// agentReviewInterval is how often the agents are reviewed while the passing of time may change an exclusion.
	agentReviewInterval = 2 * time.Second
	// Between two reviews, at least minReviewPause passes, and reviewCostFactor times the duration of the first.
	minReviewPause   = 5 * time.Millisecond
	reviewCostFactor = 20
)

// PauseAgent keeps new drivers and executors off an agent until ResumeAgent is called. If agentID is empty, it pauses all
// agents of the host, including later ones.
func (s *Service) PauseAgent(ctx context.Context, agentID, host, note string, req Request) error {
	note = redact.Text(s.Redaction(), note) // those who display it know only the default pattern
	cmd := &fsmpb.PauseAgent{AgentId: agentID, Host: host, Paused: true, Note: note, User: req.User}
	return s.writeKeyed(ctx, fsmpb.NumberPauseAgent, "pause agent "+agentID+host, req, cmd)
}

// ResumeAgent ends the pause and the exclusions of an agent or, if agentID is empty, of a host. Its failures so far no longer count.
func (s *Service) ResumeAgent(ctx context.Context, agentID, host string, req Request) error {
	cmd := &fsmpb.PauseAgent{AgentId: agentID, Host: host, User: req.User}
	return s.writeKeyed(ctx, fsmpb.NumberPauseAgent, "resume agent "+agentID+host, req, cmd)
}

// requestAgentReview wakes maintainExclusions if a change may be a failure on an agent, or its resumption. It never blocks.
func (l *Leader) requestAgentReview(c *fsm.Change) {
	switch c.Event {
	case fsm.EventDropped, fsm.EventRetry, fsm.EventFailed, fsm.EventLost, fsm.EventEnded, fsmpb.JournalAgentResumed:
		select {
		case l.agentReviews <- struct{}{}:
		default:
		}
	}
}

// maintainExclusions begins and ends the exclusions of agents until ctx is done.
func (l *Leader) maintainExclusions(ctx context.Context, w *framework.Writer) {
	for {
		began := time.Now()
		evidence := agenthealth.Collect(l.svc.state.View(), l.svc.cfg.Clock())
		changes, pending := l.reviewAgents(evidence)
		pause := max(minReviewPause, reviewCostFactor*time.Since(began))
		changed := l.commitExclusions(ctx, w, changes)
		if !retry.Sleep(ctx, pause) {
			return
		}
		if changed {
			continue // another agent may be next
		}
		var due <-chan time.Time
		if pending {
			due = time.After(agentReviewInterval)
		}
		select {
		case <-due:
		case <-l.agentReviews:
		case <-ctx.Done():
			return
		}
	}
}

// reviewAgents returns the result of agenthealth.Review.Changes for the agents that the leader knows.
func (l *Leader) reviewAgents(evidence *agenthealth.Evidence) (changes []*fsmpb.ChangeAgentExclusion, pending bool) {
	review := agenthealth.Review{
		Evidence: evidence, LogTime: l.svc.cfg.LogTime(), InCluster: make(map[string]bool), Describe: query.LaunchError,
	}
	agents := l.board.Agents()
	for i := range agents.Inventory().Schedulable.All() {
		review.InCluster[agents.All[i].ID] = true
	}
	changes, pending = review.Changes()
	if pending && !agents.WasListed() { // offers don't show the agents that other frameworks have filled
		l.board.WantAgents()
	}
	return changes, pending
}

// commitExclusions commits changes, and reports whether any has taken effect. The next review repeats those that fail.
func (l *Leader) commitExclusions(ctx context.Context, w *framework.Writer, changes []*fsmpb.ChangeAgentExclusion) (changed bool) {
	for _, c := range changes {
		if l.svc.log.Status().MinVersion < commandset.AgentExclusionsSince || w.Do(ctx, fsmpb.NumberChangeAgentExclusion, c) != nil {
			continue
		}
		changed = true
		if x := c.Next; x.GetUntilMs() > c.Old.GetUntilMs() {
			l.logger.Warn("excluding an agent", "agent", x.AgentId, "host", x.Host, "team", x.Team, "for", agenthealth.Duration(x))
		}
	}
	if changed {
		l.claimsChanged.Store(true)
		l.engine.Wake()
	}
	return changed
}
