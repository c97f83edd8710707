package raftstore

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// A restart replays old commands with new code, and during a rolling upgrade, two releases apply the same commands. This
// file stops a Replicated whose release handles a command differently. The node records the outcomes of each entry, and
// the applier compares them whenever it applies an entry that has a record. logic_exchange.go gets the records of the other
// members. See "Changes of logic" in DESIGN.md.

// logicGuard keeps a node's recorded outcomes. It does nothing unless the node is a Replicated.
type logicGuard struct {
	*Store
	// replayEnd is the last entry of the log that had a record when the node started. Until the node has applied it, the
	// node takes no snapshot, so that the previous release can still take over.
	replayEnd uint64
	// withholds is set, for the same reason, while the node announces the version in force instead of its own.
	withholds atomic.Bool
	accepted  atomic.Bool // an operator has called AcceptNewLogic, and this node's version is not in force yet
	exchange  recordExchange
}

// outcomesInterval is how often a node syncs its records, and compares them with those of the other members.
const outcomesInterval = time.Second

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
	g.applier.exchange = &g.exchange
	g.dropCompacted()
	g.replayEnd = min(last, outcomes.LastIndex())
	g.accepted.Store(outcomes.Accepted())
	g.exchange.startedAt = g.storage.Snapshots.LatestIndex()
	g.exchange.catchingUp.Store(!g.accepted.Load())
	return nil
}

// dropCompacted drops the records of the entries that are no longer in the log. Those behind the latest snapshot stay,
// because a member that lags may still ask for them.
func (g *logicGuard) dropCompacted() {
	if first, err := g.storage.Log.FirstIndex(); err == nil {
		g.applier.outcomes.DropBefore(cmp.Or(first, g.storage.Snapshots.LatestIndex()+1))
	}
}

// isReplaying reports whether the outcomes that this node has recorded have yet to be compared.
func (g *logicGuard) isReplaying() bool { return g.applier.applied.get() < g.replayEnd }

// isUpgrading reports whether this node's version is not in force yet, so that a member may have a lower one.
func (g *logicGuard) isUpgrading() bool { return g.cfg.Version > g.MinVersion() }

// start launches the guard's goroutines. It must be called before the node serves its first hello.
func (g *logicGuard) start() {
	if g.applier.outcomes == nil {
		return
	}
	// A node without data has nothing that the previous release could take over.
	g.withholds.Store(g.isUpgrading() && g.storage.Dir.Info().Status() == storage.StatusMember)
	g.node.Background.Go(g.awaitCatchUp)
	g.node.Background.Go(g.maintain)
}

// awaitCatchUp waits until the node has applied, and so matched, all entries that were committed before its start. It then
// sends the other members a hello with the node's version.
func (g *logicGuard) awaitCatchUp() {
	for ctx := g.node.Gate.Ctx; g.WaitLeader(ctx) == nil; {
		if _, err := g.Linearize(ctx); err == nil {
			g.exchange.catchingUp.Store(false)
			if g.withholds.Swap(false) {
				g.liveness.RenewHello()
			}
			return
		}
		if !retry.Sleep(ctx, g.cfg.Profile.Heartbeat/4) {
			return
		}
	}
}

// maintain syncs, trims and exchanges the records until the node closes.
func (g *logicGuard) maintain() {
	tick := time.After(retry.UntilTick(outcomesInterval))
	for {
		select {
		case <-g.node.Gate.Ctx.Done():
			return
		case <-g.exchange.contacted:
		case <-tick:
			tick = time.After(retry.UntilTick(outcomesInterval))
			g.applier.outcomes.Sync()
			g.dropCompacted()
		}
		switch {
		case !g.accepted.Load():
			g.exchange.compareWithAll()
		case !g.isUpgrading() && g.applier.outcomes.EndAcceptance() == nil:
			g.accepted.Store(false)
		}
	}
}

// warning returns a Member.Warning while the comparison with other members is turned off, or else "".
func (g *logicGuard) warning() string {
	if g.accepted.Load() && g.isUpgrading() {
		return "an operator has accepted its new logic, so its state may differ; finish the upgrade, and then verify the cluster"
	}
	return ""
}

// tracked calls apply for an entry with commands, records their outcomes, and returns the result for the proposer. It halts the
// applier if the outcomes differ from the entry's record. The machine compares each command while the state is locked, and lets
// no reader in after a difference.
func (a *applier) tracked(entry *raft.Log, apply func() any) any {
	if a.outcomes == nil {
		return apply()
	}
	online := a.exchange != nil
	known, isKnown := a.outcomes.Get(entry.Index, entry.Term)
	if isKnown && (!online || !known.YieldsTo(a.version)) {
		a.typed.Outcomes.Begin(new(known.Outcomes))
	} else {
		a.typed.Outcomes.Begin(nil)
	}
	leads := online && a.exchange.mayRespond()
	publishes := leads && !isKnown && a.exchange.mustPublish()
	if publishes {
		defer a.typed.HoldWaiters()() // an outbox must not deliver before that either
	}
	result := apply()
	outcomes, difference := a.typed.Outcomes.End()
	if difference != nil && online {
		a.exchange.compareEarlierEntries()
	}
	switch {
	case a.haltErr() != nil:
	case difference != nil:
		a.halt(a.logicError(known, difference))
	case online:
		own := outcome.Record{Index: entry.Index, Term: entry.Term, Version: a.version, Outcomes: outcomes}
		published := !publishes || a.exchange.publish(own)
		own.Led = leads && published
		if arrived := a.outcomes.Add(own); arrived != nil { // the record of another member has arrived meanwhile
			a.halt(a.logicError(*arrived, outcome.Compare(arrived.Outcomes, outcomes)))
		}
		if !published {
			return raftnode.Withheld{} // the caller repeats the command, and gets the outcome that prevails
		}
	}
	return result
}

// logicError returns the error for outcomes of this node that differ from a record.
func (a *applier) logicError(r outcome.Record, d *outcome.Difference) error {
	advice := "Go back to the previous release. Then make the change with Kind.Since, for a Config.Version that has never been in force"
	switch {
	case r.Version == a.version:
		advice = "Either two releases have the same Config.Version, or apply is not deterministic. Go back to the previous release on all " +
			"nodes, and repair one that still stops. Then make the change with Kind.Since and a higher Config.Version"
	case r.Version > a.version && a.version > 0:
		advice = fmt.Sprintf("Version %d lacks a Kind.Since, but has acted on that entry while no older member responded. "+
			"Going back would undo commands, so start this node with that release too, and repair it if it stops again", r.Version)
	}
	return fmt.Errorf("%w: %s. %s; see 'If a node stops because the logic has changed' in docs/library/upgrades.md",
		ErrLogicChanged, a.describe(r, d), advice)
}

// describe says how this node's outcomes of an entry differ from those in a record.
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
	}
	return a, nil
}
