package raftstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// A node of a Replicated that is known to differ gives no answer from its own state; see "Comparing states" in DESIGN.md.

// verdictWait is how long a call waits for the leader to replace or compare a doubtful state, before it fails. An ordinary rollout
// leaves such a state on its last node for a second or two, which must not fail a program that reads as it starts.
const verdictWait = 5 * time.Second

// whyNoAnswers returns why this node must not answer from its own state, or "". pending means that the leader is about to replace
// or compare that state. It does not block.
func (h *machineHost) whyNoAnswers() (reason string, pending bool) {
	own := h.findings.own.Load()
	switch {
	case h.applier.awaitsState():
		return "another build has made it, and the leader has yet to replace it", true
	case own == nil, slices.Contains(own.excusedBy, h.node.ReportedLeader().ID):
	case own.restarted:
		return "it did so before its restart, and has not been compared since", true
	case own.index >= h.applier.origin.replacedAt.Load():
		return own.reason, false
	}
	return "", false
}

// mayAnswer reports whether whyNoAnswers has no reason.
func (h *machineHost) mayAnswer() bool {
	reason, _ := h.whyNoAnswers()
	return reason == ""
}

// checkAnswers returns an ErrStateDiffers unless this node may answer from its own state, at once or within verdictWait.
func (r *replicated) checkAnswers(ctx context.Context) error {
	for waited := time.Duration(0); ; waited += standingInterval {
		reason, pending := r.whyNoAnswers()
		if reason == "" {
			return nil
		}
		if !pending || waited >= verdictWait || r.node.Gate.Ctx.Err() != nil || !retry.Sleep(ctx, standingInterval) {
			return r.withStopReason(context.Background(), fmt.Errorf("%w: %s", ErrStateDiffers, reason))
		}
	}
}

// CheckState is for readiness probes. It returns an ErrStateDiffers while a Replicated refuses reads with that error, so that
// a release that differs halts its rollout. It returns nil on a node whose build the one in force has superseded, such as the last
// old node after a switch, because the rollout must go on to replace that node.
func (s *Store) CheckState() error {
	h := hostOf(s)
	if h == nil {
		return nil
	}
	reason, _ := h.whyNoAnswers()
	if reason == "" || s.applier.isSuperseded() {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrStateDiffers, reason)
}
