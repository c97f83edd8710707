package raftstore

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// A handover needs a leader that can still finish its commands. One that cannot steps down instead, and then tells the
// follower with the longest log to campaign, so that the cluster need not wait for a timer; see campaign.go.

// onDiskFailure is called by the storage after each failed append. A leader steps down, and starts an election in the
// background.
func (c *campaigner) onDiskFailure(err error) {
	term := c.node.Leadership.View().Term
	wasLeader := c.node.StepDown(term, err)
	level := slog.LevelError
	if c.diskErrors.SeenRecently("") { // don't flood the log: the leader keeps sending, and Status reports it
		level = slog.LevelDebug
	}
	if !wasLeader {
		c.node.Logger.Log(context.Background(), level, "raftstore: write to the raft log failed", "error", err)
		return
	}
	logInBackground(c.node, slog.LevelError, "raftstore: stepping down, because "+writeFailed.name, "error", err)
	if !c.node.Gate.Enter() {
		return
	}
	end := c.node.Position()
	if w := c.node.PendingWrite(); w != nil { // raft includes it when it compares logs for a vote
		end.Index = w.LastIndex()
	}
	c.node.Background.Go(func() {
		defer c.node.Gate.Leave()
		// The followers may still be writing the same entries. One that lacks them would not get the others' votes.
		time.Sleep(min(2*c.storage.Log.Syncs.Expected(), c.cfg.Profile.Heartbeat/2))
		if err := c.startElection(term, end); err != nil {
			c.node.Logger.Warn("raftstore: could not hand leadership over after a disk failure", "error", err)
		}
	})
}

// stepDownAfterStall ends a term in which work has stalled, and starts an election in the background. With the longest log,
// this node would win again, so it defers its candidacy for a while. Raft's main goroutine, the disk and the applier may all be
// stuck: the node stops its heartbeats without them, and the followers' timers then do the rest if need be.
func (c *campaigner) stepDownAfterStall(r *reason, term uint64) {
	c.steppedDownAt.Store(new(time.Now()))
	if !c.node.StepDown(term, fmt.Errorf("%w: the leader has stepped down, because %s", raft.ErrLeadershipLost, r.name)) {
		return
	}
	logInBackground(c.node, slog.LevelError, "raftstore: stepping down, because "+r.name, "why", c.stalls.problem())
	c.stalls.commits.Store(nil)
	c.node.Background.Go(func() {
		if err := c.startElection(term, format.Position{}); err != nil { // the reason has found a voter that can win
			c.node.Logger.Warn("raftstore: could not start an election; waiting for the timers instead", "error", err)
		}
	})
}
