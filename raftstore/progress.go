package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// Heartbeats don't depend on any other work, so raft would keep a leader that finishes nothing. Each node therefore checks
// once a second whether work is waiting for it, and whether that work has moved. The checks know no causes: a frozen disk, a
// blocked function of the program and a deadlock all look the same. handover_reasons.go has what a leader does about a stall.
//
// The checks must go on whatever is stuck. So they only read counters in memory: they take no lock that is held during other
// work, call no function of the program, and log on another goroutine.

const (
	// stallChecks is the number of checks without progress after which commits or the applier have stalled.
	stallChecks = int(liveness.SilenceTimeout / liveness.EchoInterval)
	// longStallChecks replaces stallChecks for the work that no other node does at the same time. Nothing shows that
	// another node would be faster at it, so the limit is as long as the promise of 15 seconds allows.
	longStallChecks = 10
	// These limit how long a snapshot counts as progress although it shows none; see snapshotAllowance.
	minSnapshotAllowance, maxSnapshotAllowance = 5 * time.Second, time.Minute
)

// tickJitter is subtracted from a limit of whole ticks. Otherwise, a late start would leave the time just short of the limit at
// the tick that should reach it, and the check would wait for the next one.
const tickJitter = liveness.EchoInterval / 2

// stalls has the work that has stalled on this node. A field is nil while its work moves, or nothing waits.
type stalls struct {
	commits  atomic.Pointer[stall] // the leader's entries are not committed
	applier  atomic.Pointer[stall] // committed entries are not applied
	commands atomic.Pointer[stall] // commands get no result, and nothing moves on their way
	task     atomic.Pointer[stall] // a leader task, such as the engine of a framework, does not finish its step
	// backlog is set while committed entries have waited for stallChecks, even if the applier is moving.
	backlog atomic.Bool
}

// stall describes since when some work has not moved.
type stall struct {
	since   time.Time
	problem string // for Member.Problem
}

// problem describes the most telling stall, or returns "".
func (s *stalls) problem() string { return describeStall(cmp.Or(s.commits.Load(), s.stuck())) }

// stuck returns a stall that is this node's own, or nil. Stalled commits may be the fault of the other nodes.
func (s *stalls) stuck() *stall { return cmp.Or(s.applier.Load(), s.task.Load(), s.commands.Load()) }

// describeStall returns the problem of st, or "" if st is nil.
func describeStall(st *stall) string {
	if st == nil {
		return ""
	}
	return st.problem
}

// progressWatch runs the checks, and makes a leader give way. Only the goroutine of run uses it.
type progressWatch struct {
	node       *raftnode.Node
	storage    *storage.Storage
	transport  workaround.Transport
	liveness   *liveness.Monitor
	applier    *applier
	leader     *leaderState
	stalls     *stalls
	findings   *findings
	voters     *voterView
	campaigner *campaigner
	builds     *buildGuard
	proposer   *proposer
	succession *succession

	commitStall, applyStall, commandStall syncutil.Stall
	// backlog counts the checks since backlogEnd was committed. Once that is applied, the commit index takes its place.
	backlog    syncutil.Stall
	backlogEnd uint64
	// streaks counts, for each reason, the consecutive checks that have found a better leader.
	streaks map[*reason]int
	pause   attemptPause
}

// run runs the checks until the node closes.
func (w *progressWatch) run() {
	w.streaks = make(map[*reason]int)
	for retry.Tick(w.node.Gate.Ctx, liveness.EchoInterval) {
		w.checkCommits()
		applierWorks := w.checkApplier()
		w.checkCommands(applierWorks)
		// A task may need the state or the log, so its stall counts only while those are not held up.
		if w.commitStall.Checks == 0 && w.applyStall.Checks == 0 && w.applier.snapshotBeganAt.Load() == nil {
			w.checkTasks()
		}
		w.checkReasons()
	}
}

// checkCommits looks for entries of this leader that wait for a majority.
func (w *progressWatch) checkCommits() {
	view, committed := w.node.Leadership.View(), w.node.Raft.CommitIndex()
	w.commitStall.Observe(view.State.Leads() && committed < w.node.Raft.LastIndex(), view.Term+committed)
	w.publish(&w.stalls.commits, w.commitStall, stallChecks, "this leader cannot commit anything", func(since string) string {
		return fmt.Sprintf("it is the leader, but has committed nothing since %s: %s", since, w.describeUncommitted(committed+1))
	})
}

// describeUncommitted describes the entry at index, and names the voters that have not stored it.
func (w *progressWatch) describeUncommitted(index uint64) string {
	var missingOn []string
	if w.node.Position().Index < index {
		missingOn = append(missingOn, w.node.ID)
	}
	for _, v := range w.node.Voters() {
		if id := string(v.ID); id != w.node.ID && w.liveness.Positions.Of(id).Index < index {
			missingOn = append(missingOn, id)
		}
	}
	if len(missingOn) == 0 {
		return "raft has not counted the acknowledgements of its entries"
	}
	name := fmt.Sprint("entry ", w.applier.externalIndex(index))
	if entry := w.storage.Log.Cached(index); entry != nil {
		name += fmt.Sprintf(" (%d KiB)", (len(entry.Data)+1023)>>10)
	}
	return fmt.Sprintf("%s is not stored on %s yet", name, strings.Join(missingOn, ", "))
}

// checkApplier looks for committed entries that wait for the applier, and reports whether there are any.
func (w *progressWatch) checkApplier() (waiting bool) {
	a, committed := w.applier, w.node.Raft.CommitIndex()
	waiting = a.isBehind(committed)
	began := a.snapshotBeganAt.Load()
	excused := began != nil && time.Since(*began) < w.voters.snapshotAllowance(a.lastSnapshotTime())
	w.applyStall.Observe(waiting && !excused, a.progress())
	if a.applied.get() >= w.backlogEnd || !waiting || began != nil {
		w.backlogEnd, w.backlog = committed, syncutil.Stall{}
	}
	w.backlog.Observe(waiting, 0)
	w.stalls.backlog.Store(w.checksBehind() >= stallChecks)
	limit := stallChecks
	if began != nil { // a long snapshot is a reason to let another node lead, but no fault
		limit = int(maxSnapshotAllowance / liveness.EchoInterval)
	}
	w.publish(&w.stalls.applier, w.applyStall, limit, "this node is not applying commands", func(since string) string {
		reason := fmt.Sprintf("the entry after log index %d is still being applied", a.externalIndex(a.applied.get()))
		if began != nil {
			reason = "a snapshot does not end"
		} else if why := a.machine.whyBlocked(); why != "" {
			reason = why
		}
		return fmt.Sprintf("it has applied no command since %s: %s", since, reason)
	})
	return waiting
}

// checksBehind returns for how many checks the applier has been due to apply an entry, apart from the time of a snapshot that
// counts as progress.
func (w *progressWatch) checksBehind() int { return max(w.backlog.Checks, w.applyStall.Checks) }

// checkCommands follows the commands that this node has accepted as the leader, from end to end. Whatever moves on their way
// counts as progress: a result, a commit, or a part of a large message that a commit waits for. If the applier has work,
// checkApplier judges that.
func (w *progressWatch) checkCommands(applierWorks bool) {
	waiting := w.proposer.accepted.Load() > 0
	steps := w.proposer.finished.Load() + w.node.Leadership.View().Term
	if w.node.IsLeader() {
		// Without a confirmed epoch, commands wait on purpose, for example for a restore or for the voters of a new cluster.
		confirmed, _, _ := w.node.Leadership.Watch()
		waiting = waiting && confirmed != nil
		steps += w.node.Raft.CommitIndex() + w.applier.progress()
	}
	if w.commitStall.Checks > 0 {
		waiting = true
		steps += w.transport.ChunksSent()
	}
	w.commandStall.Observe(waiting && !applierWorks, steps)
	w.publish(&w.stalls.commands, w.commandStall, longStallChecks, "this node does not finish commands", func(since string) string {
		return fmt.Sprintf("commands have waited for it since %s without any progress; %s", since, stuckAdvice)
	})
}

// stuckAdvice ends the description of a stall whose place is not known.
const stuckAdvice = "check its disk and whatever reads its log, or stop it with SIGQUIT to see where it waits"

// checkTasks looks for a leader task that does not finish its step. Such a task outlasts its leadership, and the node could
// not start the task again, so the stall lasts too.
func (w *progressWatch) checkTasks() {
	name, longest := w.leader.watchedTasks.Check()
	w.publish(&w.stalls.task, longest, longStallChecks, "a task of this node is stuck", func(since string) string {
		return fmt.Sprintf("%s has made no progress since %s; %s", name, since, stuckAdvice)
	})
}

// publish stores a stall in place once it has lasted for limit checks, and removes it afterward. It logs both changes.
// describe gets the time of day at which the stall began.
func (w *progressWatch) publish(
	place *atomic.Pointer[stall], s syncutil.Stall, limit int, message string, describe func(since string) string,
) {
	if s.Checks < limit {
		if ended := place.Swap(nil); ended != nil {
			logInBackground(w.node, slog.LevelInfo, "raftstore: a stall has ended", "after", time.Since(ended.since).Round(time.Second))
		}
		return
	}
	current := &stall{s.Since, describe(timeOfDay(s.Since))}
	if place.Swap(current) == nil {
		logInBackground(w.node, slog.LevelError, "raftstore: "+message, "why", current.problem)
	}
}

// logInBackground logs a message without waiting for the logger.
func logInBackground(node *raftnode.Node, level slog.Level, message string, args ...any) {
	node.Background.Go(func() { node.Logger.Log(context.Background(), level, message, args...) })
}
