package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// A restart replays old commands with new code, and during a rolling upgrade, two releases apply the same commands. This
// file stops a Replicated whose release handles a command differently. The node records the outcomes of each entry, and
// the applier compares them whenever it applies an entry that has a record. While a member has a lower version, the node
// fetches that member's record before it applies a new entry. See "Changes of logic" in DESIGN.md.

// logicGuard keeps a node's recorded outcomes, and exchanges them with the other members. It does nothing unless the node
// is a Replicated.
type logicGuard struct {
	*Store
	// replayEnd is the last entry of the log that had a record when the node started. Until the node has applied it, the
	// node takes no snapshot and announces no higher version, so that the previous release can still take over.
	replayEnd uint64
	accepted  atomic.Bool   // an operator has called AcceptNewLogic for the current upgrade
	fetched   watermark     // the records of lower versions have been fetched up to this index
	inStep    atomic.Bool   // a member with a lower version may keep up, so the applier waits for its records
	contacted chan struct{} // holds a value after a member has sent its hello
}

const (
	// referenceTimeout is how long a node waits for a member with a lower version to apply an entry. After that, it
	// waits for no further entry until such a member has caught up.
	referenceTimeout = time.Second
	// outcomesInterval is how often a node syncs its records, and looks for a member that has caught up.
	outcomesInterval = time.Second

	// logicAdvice ends each ErrLogicChanged.
	logicAdvice = "read 'If a node stops because the logic has changed' in docs/library-upgrades.md"
)

// open reads the records. It must be called before raft starts.
func (g *logicGuard) open() error {
	if g.applier.typed == nil {
		return nil
	}
	outcomes, err := outcome.Open(g.cfg.DataDir, g.log)
	if err != nil {
		return err
	}
	g.storage.OnClose = outcomes.Close
	last, err := g.storage.Log.LastIndex()
	if err != nil {
		return err
	}
	if last == 0 && g.storage.Snapshots.LatestIndex() == 0 { // a repair has set aside the data that the records belong to
		outcomes.DropBefore(math.MaxUint64)
	}
	g.applier.outcomes, g.applier.version = outcomes, g.cfg.Version
	g.applier.beforeCommands = g.awaitReference
	g.dropCompacted()
	g.replayEnd = min(last, outcomes.LastIndex(math.MaxUint32))
	g.accepted.Store(outcomes.Accepted())
	g.fetched.raise(outcomes.LastIndex(g.cfg.Version))
	g.inStep.Store(true)
	return nil
}

// dropCompacted drops the records of the entries that are no longer in the log. Those behind the latest snapshot stay,
// because a member that lags may still ask for them.
func (g *logicGuard) dropCompacted() {
	if first, err := g.storage.Log.FirstIndex(); err == nil {
		g.applier.outcomes.DropBefore(cmp.Or(first, g.storage.Snapshots.LatestIndex()+1))
	}
}

// isReplaying reports whether recorded outcomes have yet to be compared.
func (g *logicGuard) isReplaying() bool { return g.applier.applied.get() < g.replayEnd }

// isUpgrading reports whether this node's version is not in force yet, so that a member may have a lower one.
func (g *logicGuard) isUpgrading() bool { return g.cfg.Version > g.MinVersion() }

// announceAfterReplay sends the other members a new hello once the replay has matched; see peerServer.hello.
func (g *logicGuard) announceAfterReplay() {
	if g.applier.applied.wait(g.node.Gate.Ctx, g.replayEnd, nil) == nil {
		g.liveness.RenewHello()
	}
}

// start launches the guard's goroutines. It must be called before the node serves its first hello.
func (g *logicGuard) start() {
	if g.applier.outcomes == nil {
		return
	}
	if g.isReplaying() && g.isUpgrading() {
		g.node.Background.Go(g.announceAfterReplay)
	}
	g.node.Background.Go(g.maintain)
}

// onContact makes maintain ask the members for their records. It does not block.
func (g *logicGuard) onContact() {
	select {
	case g.contacted <- struct{}{}:
	default:
	}
}

// maintain syncs and trims the records until the node closes. During an upgrade, it also fetches the records that the
// applier has not waited for.
func (g *logicGuard) maintain() {
	tick := time.NewTicker(outcomesInterval)
	defer tick.Stop()
	for {
		select {
		case <-g.node.Gate.Ctx.Done():
			return
		case <-g.contacted:
			// If all nodes were upgraded at once, the former leader may be the only one with a record of the last entries. It
			// stops if they differ, so they must be fetched before the election.
			if g.isUpgrading() && !g.accepted.Load() {
				g.consult(g.fetched.get() + 1)
			}
		case <-tick.C:
			g.applier.outcomes.Sync()
			g.dropCompacted()
		}
		switch {
		case !g.isUpgrading():
			if g.accepted.Load() && g.applier.outcomes.EndAcceptance() == nil {
				g.accepted.Store(false)
			}
		case !g.accepted.Load() && !g.inStep.Load():
			g.inStep.Store(g.consult(g.applier.applied.get()))
		}
	}
}

// awaitReference is called before an entry with commands is applied. During an upgrade, it waits for that entry's record
// from a member with a lower version. It returns false if the node's shutdown has cut that short.
func (g *logicGuard) awaitReference(entry *raft.Log) bool {
	if !g.isUpgrading() || !g.inStep.Load() || g.accepted.Load() || entry.Index <= g.fetched.get() || g.consult(entry.Index) {
		return true
	}
	g.inStep.Store(false)
	select {
	case <-g.node.Closing:
		return false
	default:
		return !g.exit.crashed.Load()
	}
}

// consult asks all other members for their records from lower versions, and reports whether those now reach index.
func (g *logicGuard) consult(index uint64) bool {
	ctx, cancel := context.WithTimeout(context.Background(), referenceTimeout)
	defer cancel()
	members := g.node.Servers()
	reached := make(chan bool, len(members))
	for _, srv := range members {
		g.node.Background.Go(func() { reached <- string(srv.ID) != g.cfg.NodeID && g.fetch(ctx, raftnode.PeerOf(srv), index) })
	}
	for range members {
		if <-reached {
			return true
		}
	}
	return false
}

// fetch stores a member's records from lower versions, and reports whether they reach index. It halts the applier if one
// contradicts an entry that this node has applied without waiting.
func (g *logicGuard) fetch(ctx context.Context, p raftnode.Peer, index uint64) bool {
	for {
		after := g.fetched.get()
		reply, err := g.peers.Call(ctx, p, "Outcomes", wire.Request{Index: after, Until: index, Version: g.cfg.Version})
		if err != nil { // that includes a release of the library that lacks the method
			return false
		}
		for _, r := range outcome.Decode(reply.Data) {
			if own := g.applier.outcomes.Add(r); own != nil && own.Version > r.Version {
				g.applier.halt(fmt.Errorf("%w: %s. This node had applied that entry while no member with version %d responded, "+
					"and may have acted on it. So don't roll it back; %s",
					ErrLogicChanged, g.applier.describe(r, outcome.Compare(r.Outcomes, own.Outcomes)), r.Version, logicAdvice))
				return false
			}
		}
		g.fetched.raise(reply.Index)
		if reply.Index >= index || reply.Index <= after {
			return reply.Index >= index
		}
	}
}

// Outcomes serves fetch. If this node has a lower version than the caller, it first waits until it has applied req.Until.
// The call does not go through run, because a node that is closing still applies entries, and answers for them.
func (svc *service) Outcomes(req *wire.Request, reply *wire.Reply) error {
	err := svc.Handle(req, func(ctx context.Context) (err error) {
		a := svc.store.applier
		if a.outcomes == nil {
			return errOtherRelease
		}
		last := a.outcomes.LastIndex(req.Version)
		if a.version < req.Version {
			if last <= req.Index {
				err = a.applied.wait(ctx, req.Until, svc.store.node.Stopped)
			}
			last = max(last, a.applied.get())
		}
		reply.Data, reply.Index = a.outcomes.Encode(req.Index, last, req.Version)
		return err
	})
	if err != nil {
		setReplyError(reply, err)
	}
	return nil
}

// warning returns a Member.Warning while the comparison with other members is turned off, or else "".
func (g *logicGuard) warning() string {
	if g.accepted.Load() && g.isUpgrading() {
		return "an operator has accepted its new logic, so its state may differ; finish the upgrade, and then verify the cluster"
	}
	return ""
}

// tracked calls apply for an entry with commands, and records their outcomes. It halts the applier if they differ from
// the entry's record. The machine compares each command while the state is locked, and lets no reader in after a
// difference.
func (a *applier) tracked(entry *raft.Log, apply func()) {
	if a.outcomes == nil {
		apply()
		return
	}
	known, isKnown := a.outcomes.Get(entry.Index, entry.Term)
	if isKnown {
		a.typed.Outcomes.Begin(new(known.Outcomes))
	} else {
		a.typed.Outcomes.Begin(nil)
	}
	apply()
	outcomes, difference := a.typed.Outcomes.End()
	if a.haltErr() != nil {
		return
	}
	if difference == nil {
		// The record of another member may have arrived meanwhile.
		arrived := a.outcomes.Add(outcome.Record{Index: entry.Index, Term: entry.Term, Version: a.version, Outcomes: outcomes})
		if arrived == nil {
			return
		}
		known, difference = *arrived, outcome.Compare(arrived.Outcomes, outcomes)
	}
	a.halt(fmt.Errorf("%w: %s. Go back to the release that applied that entry, and make the change with Kind.Since and a higher "+
		"Config.Version. If the program has not changed, apply is not deterministic. Before you go back, %s",
		ErrLogicChanged, a.describe(known, difference), logicAdvice))
}

// describe says how this node's outcomes of an entry differ from those in the record.
func (a *applier) describe(r outcome.Record, d *outcome.Difference) string {
	return fmt.Sprintf("in log entry %d, compared with version %d, %s", a.externalIndex(r.Index), r.Version, d.Describe(a.typed.KindNames()))
}

// AcceptNewLogic overrides ErrLogicChanged for a stopped node. The node forgets the outcomes that it has recorded, and does
// not compare new ones with other members until its Config.Version is in force.
//
// The node then replays old commands with its new logic. That can undo commands that were acknowledged, and deliver messages
// again under new IDs. The nodes may also end up with different states, so call Store.Verify afterward.
func AcceptNewLogic(dataDir string) (err error) {
	defer exportError(&err)
	dir, err := storage.OpenDir(dataDir, "", &crypt.Keyring{})
	if err != nil {
		return err
	}
	defer dir.Close()
	return outcome.Forget(dataDir)
}

// newApplier returns an applier for an offline replay into m. It compares the recorded outcomes too, because a backup or a
// recovery would make a difference permanent.
func (o *offline) newApplier(m Machine) (a *applier, err error) {
	a = newApplier(m, Hooks{}, func() {})
	a.log = o.Files.Log
	if a.typed != nil {
		if a.outcomes, err = outcome.Open(o.Dir.Path, slog.Default()); err != nil {
			return nil, err
		}
		a.outcomes.Close() // the replay records nothing
	}
	return a, nil
}
