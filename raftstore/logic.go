package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/build"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// This file refuses a release that handles a command differently, while the previous one can still take over. The
// node records the outcomes of each entry. The applier compares them when it replays an entry, and a follower compares its own with
// the leader's afterward. See "Changes of logic" in DESIGN.md.

// logicGuard keeps and compares a node's recorded outcomes. It does nothing without traits.switchesBuilds.
type logicGuard struct {
	cfg        *Config
	node       *raftnode.Node
	storage    *storage.Storage
	peers      *peerrpc.Client
	liveness   *liveness.Monitor
	membership *membership.Manager
	applier    *applier
	forwarder  *forwarder
	reader     *reader
	campaigner *campaigner
	builds     *buildGuard
	proposer   *proposer
	verifier   *verifier
	findings   *findings

	outcomes    *outcome.Log // the records; nil without traits.switchesBuilds
	provisional *outcome.Log // this node's outcomes that nobody has seen, until they are compared with the leader's
	// replayEnd is the last entry of the log that had a record when the node started. Until the node has applied it, the
	// node takes no snapshot, so that the previous release can still take over.
	replayEnd     uint64
	hasAllRecords bool // the node's latest stop was clean, so no record is missing
	// withholds is set while the node announces the version in force instead of its own, so that the previous release can
	// still take over.
	withholds  atomic.Bool
	accepted   atomic.Bool   // an operator has called AcceptNewLogic, and this node's build is not in force yet
	marked     atomic.Bool   // the data directory has the mark of a state that differs
	caughtUpAt atomic.Uint64 // the index at which the node had matched all that was committed before its start, or 0
	outdatedAt atomic.Uint64 // the index of a switch after which this node's outcomes have differed from the leader's

	// These belong to watch.
	compared   uint64    // the outcomes have been compared with a leader's up to this index
	reportedAt time.Time // when a difference was last reported
}

// outcomesInterval is how often a node syncs its records, and compares them with the leader's.
const outcomesInterval = time.Second

// open reads the records. It must be called before raft starts.
func (g *logicGuard) open() error {
	if !g.applier.traits.switchesBuilds {
		return nil
	}
	outcomes, err := outcome.Open(g.cfg.DataDir, g.node.Logger)
	if err != nil {
		return err
	}
	g.storage.OnClose = outcomes.Close
	last, err := g.storage.Log.LastIndex()
	if err != nil {
		return err
	}
	marked, differs := outcomes.Differs(g.applier.origin.build.String())
	if last == 0 && g.storage.Snapshots.LatestIndex() == 0 { // a repair has set aside the data that the records belong to
		outcomes.DropBefore(math.MaxUint64)
	} else if differs {
		g.findings.suspectSelf(min(last, outcomes.LastIndex()))
	}
	g.outcomes, g.provisional = outcomes, outcome.InMemory()
	g.dropCompacted()
	g.replayEnd = min(last, outcomes.LastIndex())
	g.applier.compareOutcomes(outcomes, g.replayEnd, g)
	g.accepted.Store(outcomes.Accepted())
	g.marked.Store(marked)
	if g.hasAllRecords, err = outcomes.Unseal(); err != nil {
		return fmt.Errorf("raftstore: %w", err)
	}
	return nil
}

// dropCompacted drops the records of the entries that are no longer in the log. Those behind the latest snapshot stay,
// because a member that lags may still ask for them.
func (g *logicGuard) dropCompacted() {
	if first, err := g.storage.Log.FirstIndex(); err == nil {
		first = cmp.Or(first, g.storage.Snapshots.LatestIndex()+1)
		g.outcomes.DropBefore(first)
		g.provisional.DropBefore(first)
	}
}

// isReplaying reports whether the outcomes that this node has recorded have yet to be compared.
func (g *logicGuard) isReplaying() bool { return g.applier.applied.get() < g.replayEnd }

// mayBeRefused reports whether the previous release may yet have to start from this node's files, which a snapshot would spoil.
func (g *logicGuard) mayBeRefused() bool {
	return g.isReplaying() || g.applier.mismatch() != nil || (g.applier.builds().ForeignFrom != 0 && g.caughtUpAt.Load() == 0)
}

// isUpgrading reports whether this node's version is not in force yet, so that a member may have a lower one.
func (g *logicGuard) isUpgrading() bool { return g.cfg.Version > g.membership.MinVersion() }

// standing describes this node's state. It does not block.
func (g *logicGuard) standing() *build.Standing {
	a := g.applier
	s := &build.Standing{Build: g.builds.own(), Applied: a.applied.get(), Progress: a.progress(), LastRecord: a.lastRecord.Load()}
	s.Builds = a.builds() // after Applied, which it must include
	s.OwnTypes, s.OwnCommands = a.origin.types, a.origin.commands
	s.DifferedAt, s.Consents = a.origin.differedAt.Load(), g.accepted.Load()
	s.HasAllRecords, s.Differs = g.hasAllRecords, g.findings.hasVerdict()
	s.Compared = g.caughtUpAt.Load() != 0
	s.Unable = g.node.Gate.Ctx.Err() != nil || g.storage.Problem() != "" || g.builds.differs() || g.campaigner.deferral() != nil ||
		g.campaigner.keepsLosingLeadership()
	if m := a.mismatch(); m != nil {
		s.Mismatch, s.MismatchAt = m.text, m.index
	}
	return s
}

// start launches the guard's goroutines. It must be called before the node serves its first hello.
func (g *logicGuard) start() {
	if g.outcomes == nil {
		return
	}
	// A node without data has nothing that the previous release could take over.
	g.withholds.Store(g.isUpgrading() && g.storage.Dir.Info().Status() == storage.StatusMember)
	g.node.Background.Go(g.watch)
	g.node.Background.Go(g.maintain)
}

// maintain syncs and trims the records, and keeps the marks beside them up to date, until the node closes.
func (g *logicGuard) maintain() {
	for retry.Tick(g.node.Gate.Ctx, outcomesInterval) {
		g.updateMark()
		g.outcomes.Sync()
		g.dropCompacted()
		if g.accepted.Load() && !g.isUpgrading() && g.builds.mayAct() && g.outcomes.EndAcceptance() == nil {
			g.accepted.Store(false)
		}
	}
}

// updateMark leaves a mark in the data directory while this node's state may differ. The next call repeats a failed change.
func (g *logicGuard) updateMark() {
	only := ""
	if g.applier.builds().ForeignFrom != 0 { // another build replays those commands, and makes a state of its own
		only = g.builds.own().String()
	}
	if differs := g.findings.hasVerdict(); differs != g.marked.Load() && g.outcomes.MarkDiffering(differs, only) == nil {
		g.marked.Store(differs)
	}
}

// watch compares this node's outcomes with the leader's until the node closes. Once those of all entries from before its start have
// matched, it sends the other members a hello with the node's version.
func (g *logicGuard) watch() {
	ctx := g.node.Gate.Ctx
	for g.node.WaitLeader(ctx) == nil {
		if index, err := g.reader.awaitCommitted(ctx); err == nil && g.check(ctx) {
			g.caughtUpAt.Store(index)
			break
		}
		if !retry.Sleep(ctx, g.cfg.Profile.Heartbeat/4) {
			return
		}
	}
	if ctx.Err() == nil && g.withholds.Swap(false) {
		g.liveness.RenewHello()
	}
	for retry.Tick(ctx, outcomesInterval) {
		g.check(ctx)
	}
}

// check compares the new outcomes with the leader's, and reports whether all have matched. It stops the node at a mismatch that no
// switch is about to void. A leader commits its switch before it serves a read, so the node first waits as for a read.
func (g *logicGuard) check(ctx context.Context) (matched bool) {
	err := g.compareWithLeader(ctx)
	if g.applier.mismatch() == nil {
		return err == nil
	}
	if _, err := g.reader.awaitCommitted(ctx); err == nil {
		if m := g.applier.mismatch(); m != nil && (!g.builds.inEffect() || !g.applier.awaitsState()) {
			g.applier.halt(logicError(m.text))
		}
	}
	return false
}

// compareWithLeader fetches the leader's records of the commands that this node has applied since the latest switch, and compares
// them with its own. It makes no calls while there are no new ones.
func (g *logicGuard) compareWithLeader(ctx context.Context) error {
	a := g.applier
	last := a.origin.lastCommand.Load()
	g.compared = max(g.compared, a.origin.replacedAt.Load(), a.builds().Since)
	defer func() { g.provisional.DropBefore(g.compared + 1) }()
	if g.compared >= last || g.node.IsLeader() || g.accepted.Load() || a.mismatch() != nil || a.awaitsState() {
		return nil
	}
	leader, err := g.forwarder.otherLeader()
	if err != nil {
		return err
	}
	last = min(last, a.applied.get())
	for more := true; more && g.compared < last; {
		callCtx, cancel := context.WithTimeout(ctx, outcomesInterval)
		reply, err := g.peers.Call(callCtx, leader, "Outcomes", peerrpc.Request{Index: g.compared})
		cancel()
		if err != nil {
			return err
		}
		for _, r := range outcome.Decode(reply.Data) {
			if r.Index <= last && !r.YieldsTo(g.cfg.Version) {
				g.compareRecord(r, leader.ID)
			}
		}
		g.compared = max(g.compared, min(reply.Index, last))
		more = len(reply.Data) >= outcome.PageSize
	}
	return nil
}

// compareRecord compares a leader's record with this node's own. It stores the record if the node's own is only provisional.
func (g *logicGuard) compareRecord(r outcome.Record, leader string) {
	a := g.applier
	own, known := g.provisional.Get(r.Index, r.Term)
	if known {
		a.record(r)
	} else if own, known = g.outcomes.Get(r.Index, r.Term); !known {
		return
	}
	difference := outcome.Compare(r.Outcomes, own.Outcomes)
	if difference == nil {
		return
	}
	builds, caughtUpAt := a.builds(), g.caughtUpAt.Load()
	otherBuild := g.builds.inEffect() && !a.origin.runs(builds.InForce)
	switch {
	case caughtUpAt != 0 && builds.Since > caughtUpAt && otherBuild:
		g.outdatedAt.Store(builds.Since) // the leader's build has taken over since this node's start, so nothing is left to refuse
	case caughtUpAt == 0, r.Version != g.cfg.Version:
		a.noteMismatch(r, difference)
		return
	case time.Since(g.reportedAt) >= mismatchWarnInterval:
		g.reportedAt = time.Now()
		g.node.Logger.Error("raftstore: a command had another outcome on this node than on another member; either their releases differ "+
			"although they have the same Config.Version, or apply is not deterministic",
			"member", leader, "difference", a.describe(r, difference))
		// No version says which node is right. The comparison of states names the other one, and keeps it from acting.
		g.node.Background.Go(g.verifier.verifyOnce)
	}
	if otherBuild {
		g.findings.noteOtherOutcome(r.Index)
	}
}

// Outcomes returns this node's records after req.Index. The call does not go through run, because a node
// that is closing still applies entries.
func (svc *service) Outcomes(req *peerrpc.Request, reply *peerrpc.Reply) error {
	a := svc.store.applier
	if a.outcomes == nil {
		setReplyError(reply, errOtherRelease)
		return nil
	}
	reply.Index = a.applied.get()
	if !svc.store.logic.accepted.Load() { // accepted outcomes must not stop the other members
		reply.Data, reply.Index = a.outcomes.Encode(req.Index, max(reply.Index, a.outcomes.LastIndex()))
	}
	return nil
}

// warning returns a Member.Warning if this node's state may differ from the leader's, or else "".
func (g *logicGuard) warning() string {
	switch since := g.applier.builds().Since; {
	case g.accepted.Load() && (g.isUpgrading() || !g.builds.mayAct()):
		return "an operator has accepted its new logic, so its state may differ; finish the upgrade, and then verify the cluster"
	case since != 0 && since == g.outdatedAt.Load():
		return "its release handles commands differently than the one in force, so it serves no reads; upgrade it"
	case g.findings.isSuspect():
		return "its state differed from the others' before its restart, and has not been compared since; verify the cluster"
	}
	return ""
}

// mustMatch reports whether an entry's outcomes on this node must equal its record.
func (g *logicGuard) mustMatch(known outcome.Record) bool {
	return !known.YieldsTo(g.cfg.Version) && !g.applier.awaitsState() && !g.accepted.Load()
}

// keepOutcomes stores this node's outcomes of an entry, and reports whether they are final. Otherwise, they are provisional, and no
// client may see them.
func (g *logicGuard) keepOutcomes(own outcome.Record) (final bool) {
	a := g.applier
	// A leader that has just stepped down still responds for its last entries.
	mayRespond := g.node.IsLeader() || g.proposer.entriesInFlight.Load() > 0
	// Until the node has caught up, the leader's records come first, even within one build.
	caughtUp := g.caughtUpAt.Load() != 0
	own.Version = g.cfg.Version
	own.Led = (caughtUp && a.isAuthority()) || (mayRespond && g.builds.mayAct())
	if own.Led || (caughtUp && a.builds().Since == 0 && !g.isUpgrading()) {
		a.record(own)
		return true
	}
	g.provisional.Add(own)
	return false
}
