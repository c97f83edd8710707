package raftstore

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/memory"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Every node applies every command, so a state that outgrows the memory would kill them all, and again after each restart. Each node
// therefore measures its own heap, and says in its polls whether it is full. While a voter is, the leader keeps the commands that may
// add to the state out of the log. Apply knows nothing of this, so the nodes need not agree on it.

// These are percentages of the memory limit.
const (
	warnPercent   = 30 // a little before a background snapshot no longer fits
	fullPercent   = 50 // a node that receives a snapshot has two states for a moment
	resumePercent = 45 // a full node stays so down to here
	// dangerPercent makes a node full even if much of its heap is a copy of the state.
	dangerPercent = 90
)

const (
	// liftDuration is how long Store.LiftRefusal lasts.
	liftDuration = 15 * time.Minute
	// A full node collects garbage to see what commands have freed. It then rests for collectRestFactor times as long as that took.
	collectRestFactor = 20
	memoryIsFull      = "its memory is full: "
	memoryAdvice      = "delete data or raise the limit; see 'Free a full cluster' in docs/runbooks.md"
)

// memoryGuard measures this node's memory, and decides for the leader which commands to refuse.
type memoryGuard struct {
	cfg      *Config
	node     *raftnode.Node
	storage  *storage.Storage
	liveness *liveness.Monitor
	applier  *applier

	latest atomic.Pointer[memoryReading]
	lift   atomic.Pointer[refusalLift] // the latest, or nil
}

// memoryReading is one measurement. The zero value knows no limit.
type memoryReading struct {
	memory.Usage
	state    int64  // Live without a copy of the state
	hasCopy  bool   // Live may include such a copy
	fullPeer string // another voter that is full, or ""
	memoryLevel
}

// memoryLevel is what a node makes of its own usage.
type memoryLevel struct{ warns, full bool }

// refusalLift is a call of Store.LiftRefusal.
type refusalLift struct {
	term  uint64
	until time.Time
}

// exceeds reports whether bytes is more than this percentage of a known limit.
func (r *memoryReading) exceeds(bytes, percent int64) bool {
	return r.Limit > 0 && bytes*100/percent > r.Limit
}

// reading returns the latest measurement.
func (g *memoryGuard) reading() memoryReading {
	if r := g.latest.Load(); r != nil {
		return *r
	}
	return memoryReading{}
}

// watch measures until the node stops.
func (g *memoryGuard) watch() {
	var collectAt time.Time
	for {
		before, r := g.reading(), g.measure()
		// The latest collection may have counted what is garbage by now, so only a new one can raise the level.
		if (r.warns && !before.warns) || (r.full && (!before.full || time.Now().After(collectAt))) {
			began := time.Now()
			if r.full { // only new entries would displace large ones, such as the copy in a switch of builds
				g.storage.Log.EmptyCache()
			}
			if g.cfg.Hooks.Memory == nil {
				runtime.GC()
			}
			collectAt = time.Now().Add(max(time.Second, collectRestFactor*time.Since(began)))
			r = g.measure()
		}
		g.latest.Store(&r)
		if (r.warns || r.full) && r.memoryLevel != before.memoryLevel {
			g.node.Logger.Warn("raftstore: this node is short of memory; "+memoryAdvice, "usage", r.describe(), "full", r.full)
		} else if before.full && !r.full {
			g.node.Logger.Info("raftstore: this node's memory is no longer full")
		}
		interval := time.Second
		if r.Limit > 0 { // commands can add tens of megabytes a second
			interval /= 10
		}
		if !retry.Sleep(g.node.Gate.Ctx, retry.UntilTick(interval)) {
			return
		}
	}
}

// measure returns a new reading, without storing it.
func (g *memoryGuard) measure() memoryReading {
	before, r := g.reading(), memoryReading{Usage: g.cfg.Hooks.memory()}
	if g.cfg.DisableMemoryCheck {
		r.Limit = 0
	}
	r.state = r.Live
	// Live changes only with a collection, so it includes a copy for some time after that was dropped.
	if r.hasCopy = g.applier.machine.hasCopy() || (before.hasCopy && r.Live == before.Live); r.hasCopy {
		r.state = max(before.state, r.Live/2)
	}
	r.warns = r.exceeds(r.state, warnPercent)
	r.full = r.exceeds(r.state, fullPercent) || (before.full && r.exceeds(r.state, resumePercent)) || r.exceeds(r.Live, dangerPercent)
	for _, srv := range g.node.Voters() {
		if m, _ := g.liveness.Member(string(srv.ID)); m.Up && m.LastPoll.MemoryFull {
			r.fullPeer = string(srv.ID)
		}
	}
	return r
}

// describe says how much of its limit the node uses.
func (r *memoryReading) describe() string {
	return fmt.Sprintf("it needs %s of its memory limit of %s", units.FormatSize(r.state), units.FormatSize(r.Limit))
}

// warning returns the part of Member.Warning that is about memory.
func (g *memoryGuard) warning() string {
	if until, lifted := g.liftedUntil(); lifted {
		return "it accepts all commands until " + timeOfDay(until) + ", even if the nodes run out of memory"
	}
	if r := g.reading(); r.warns && !r.full {
		return fmt.Sprintf("%s, and is full at %d%%; %s", r.describe(), fullPercent, memoryAdvice)
	}
	return ""
}

// trouble returns the part of Member.Problem that is about memory.
func (g *memoryGuard) trouble() string {
	if r := g.reading(); r.full {
		return memoryIsFull + r.describe() + "; " + memoryAdvice
	}
	return ""
}

// isOnlyFull reports whether a Member.Problem has nothing but that part.
func isOnlyFull(problem string) bool {
	return strings.HasPrefix(problem, memoryIsFull) && strings.HasSuffix(problem, memoryAdvice)
}

// liftedUntil reports whether an operator has lifted the refusal of this leader, and when that ends.
func (g *memoryGuard) liftedUntil() (until time.Time, lifted bool) {
	l := g.lift.Load()
	if l == nil || l.term != g.node.Raft.CurrentTerm() {
		return until, false
	}
	return l.until, time.Now().Before(l.until)
}

// fullVoter returns the member because of which this node would refuse commands as the leader, or "".
func (g *memoryGuard) fullVoter() string {
	r := g.reading()
	if _, lifted := g.liftedUntil(); lifted {
		return ""
	}
	if r.full {
		return g.node.ID
	}
	return r.fullPeer
}

// admit returns the group for the leader to append. While a voter is full, it fails with ErrMemoryFull if all commands may add to the
// state, and with errs.ErrCannotBatch if only some may.
func (g *memoryGuard) admit(ctx context.Context, group proposal.Group) (proposal.Group, error) {
	full := g.fullVoter()
	if full == "" {
		return group, nil
	}
	// A retry is only recognized once the entries of earlier leaders are applied.
	if _, _, err := g.node.WaitConfirmed(ctx); err != nil {
		return nil, fmt.Errorf("%w: not executed: %w", ErrNoLeader, err)
	}
	if g.applier.inUse.Acquire(ctx) != nil {
		return nil, errs.ErrNotAccepted
	}
	defer g.applier.inUse.Unlock()
	commands := proposal.Commands(group.Take()) // keeps more callers from joining a batch of the sender
	count, growing := 0, 0
	for _, command := range commands {
		count += g.applier.machine.countCommands(command)
		growing += g.applier.machine.CountGrowing(command)
	}
	switch growing {
	case 0:
		return commands, nil
	case count:
		return nil, fmt.Errorf("%w on %s; an operator must %s", ErrMemoryFull, full, memoryAdvice)
	}
	return nil, errs.ErrCannotBatch
}

// LiftRefusal makes the leader accept all commands for 15 minutes although a voter's memory is full, so that data can be deleted with
// commands that would get ErrMemoryFull. Nothing then keeps the nodes from running out of memory. A change of leader ends it early.
// It can be called on any node.
//
// Errors: ErrNoLeader, ErrNotLeader, ErrClosed, ErrOutcomeUnknown, and ErrPeerTooOld if the leader runs release 0.9.0, which refuses
// nothing. It is safe to repeat the call.
func (s *Store) LiftRefusal(ctx context.Context) error {
	return s.forwarder.onLeader(ctx, "LiftRefusal", peerrpc.Request{}, s.memory.liftRefusal)
}

// LiftRefusal serves a forwarded Store.LiftRefusal.
func (svc *service) LiftRefusal(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(context.Context) error { return svc.store.memory.liftRefusal() })
}

// liftRefusal implements Store.LiftRefusal on the leader.
func (g *memoryGuard) liftRefusal() error {
	l := &refusalLift{term: g.node.Raft.CurrentTerm(), until: time.Now().Add(liftDuration)}
	if !g.node.IsLeader() {
		return g.node.NotLeaderError()
	}
	g.lift.Store(l)
	g.node.Logger.Warn("raftstore: an operator has lifted the refusal of commands for lack of memory", "until", l.until)
	return nil
}
