package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// The first record of an entry decides, because a client or a receiver may have seen its outcomes. So a node that lacks a
// record asks the other members for one, whenever they may have applied the entry with another release: after its own start,
// and while the members have different versions. A node also waits for a member with a lower version, which makes that
// member's record the first.

// recordExchange gets the outcomes that the other members have recorded.
type recordExchange struct {
	*Store
	members         sync.Map      // from the id to *recordSource
	sawNewer        atomic.Bool   // a hello has had a higher Config.Version than this node's
	contacted       chan struct{} // holds a value after a member has sent its hello during an upgrade
	comparing       chan struct{} // holds a value while compareWithAll runs
	startedAt       uint64        // the index of the snapshot with which this node has started
	catchingUp      atomic.Bool   // the node has yet to ask for the records of the entries that it has missed
	unrecordedUntil uint64        // the members have no further records up to this index; only for the applier's goroutine
}

// recordSource is what a node knows about another member's records.
type recordSource struct {
	version     atomic.Uint32 // the member's Config.Version, or 0 until it has sent a hello
	unsupported atomic.Bool   // its release of the library records no outcomes
	silent      atomic.Bool   // it has failed to respond in time, so the applier does not ask it

	// These belong to compareWithAll.
	compared   uint64    // the records have been compared up to this index
	reportedAt time.Time // when a difference was last reported
}

// recordTimeout is how long a node waits for a member's record. After that, it leaves the member out until that has caught up.
const recordTimeout = time.Second

// errRecordsDiffer means that another member has applied an entry with other outcomes than this node has.
var errRecordsDiffer = errors.New("the recorded outcomes differ")

// source returns the recordSource of a member.
func (x *recordExchange) source(id string) *recordSource {
	s, ok := x.members.Load(id)
	if !ok {
		s, _ = x.members.LoadOrStore(id, &recordSource{compared: x.startedAt})
	}
	return s.(*recordSource)
}

// observeHello notes a member's version. It does not block.
func (x *recordExchange) observeHello(h liveness.Hello) {
	if x.applier.outcomes == nil {
		return
	}
	s, version := x.source(h.ID), h.ConfiguredVersion()
	s.version.Store(version)
	s.unsupported.Store(!h.RecordsOutcomes)
	if version >= x.cfg.Version { // the applier never waits for such a member, so that need not have caught up
		s.silent.Store(false)
	}
	if version > x.cfg.Version {
		x.sawNewer.Store(true)
	}
	// If all nodes were upgraded at once, the former leader may be the only one with a record of the last entries. It stops if
	// they differ, so they must be fetched before the election.
	if version != x.cfg.Version || x.logic.isUpgrading() {
		select {
		case x.contacted <- struct{}{}:
		default:
		}
	}
}

// awaitRecord is called before an entry with commands is applied, and fetches its record if another release may have one. It
// returns false if the node's shutdown has cut that short.
func (x *recordExchange) awaitRecord(entry *raft.Log) bool {
	for {
		members := x.membersToAsk(entry)
		if len(members) == 0 {
			return true
		}
		x.catchingUp.Store(false)
		found, leaderIsLate := x.consult(members, entry)
		select {
		case <-x.node.Closing:
			return found
		default:
		}
		if x.exit.crashed.Load() {
			return found
		}
		// Nobody waits for a follower, so it need not go ahead of an older leader.
		if found || !leaderIsLate {
			return true
		}
	}
}

// hasRecord reports whether an entry has a record that this node must match.
func (x *recordExchange) hasRecord(entry *raft.Log) bool {
	r, known := x.applier.outcomes.Get(entry.Index, entry.Term)
	return known && !r.YieldsTo(x.cfg.Version)
}

// membersToAsk returns the members that may have a record that this node needs for an entry.
func (x *recordExchange) membersToAsk(entry *raft.Log) (members []raftnode.Peer) {
	upgrading := x.logic.isUpgrading()
	if !upgrading && !x.catchingUp.Load() && !x.sawNewer.Load() {
		return nil
	}
	if x.hasRecord(entry) || entry.Index <= x.unrecordedUntil || x.logic.accepted.Load() {
		return nil
	}
	leader, term, _ := x.Leader()
	leads := leader.ID == x.cfg.NodeID
	if leads && term == entry.Term && !upgrading { // no other node has applied this entry
		x.catchingUp.Store(false)
		return nil
	}
	for _, srv := range x.node.Servers() {
		p := raftnode.PeerOf(srv)
		s := x.source(p.ID)
		mayBeOlder := upgrading && s.version.Load() < x.cfg.Version
		// Among nodes with the same version, the leader's record is the one that clients have seen.
		hasMissed := x.catchingUp.Load() && (upgrading || leads || p.ID == leader.ID)
		switch {
		case p.ID == x.cfg.NodeID, s.unsupported.Load():
		case s.silent.Load() && (!mayBeOlder || p.ID != leader.ID):
		case mayBeOlder, hasMissed, s.version.Load() > x.cfg.Version:
			members = append(members, p)
		}
	}
	return members
}

// consult asks members for their records from an entry on, until one has that entry's or all have responded. leaderIsLate
// means that the leader is among them, may be older, and has not applied the entry within recordTimeout.
func (x *recordExchange) consult(members []raftnode.Peer, entry *raft.Log) (found, leaderIsLate bool) {
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	type response struct {
		id  string
		end uint64
		err error
	}
	responses := make(chan response, len(members))
	for _, p := range members {
		x.node.Background.Go(func() {
			end, err := x.fetch(ctx, p, wire.Request{Index: entry.Index - 1, Until: entry.Index}, x.store)
			responses <- response{p.ID, end, err}
		})
	}
	var ends []uint64
	for range members {
		r := <-responses
		if x.hasRecord(entry) {
			return true, false
		}
		if s := x.source(r.id); r.err != nil {
			s.silent.Store(true)
			late := ctx.Err() != nil || errors.Is(r.err, context.DeadlineExceeded)
			leaderIsLate = leaderIsLate || (late && r.id == x.LeaderID() && s.version.Load() < x.cfg.Version)
		} else if r.end >= entry.Index {
			ends = append(ends, r.end)
		}
	}
	if len(ends) > 0 && !leaderIsLate {
		x.unrecordedUntil = slices.Min(ends)
	}
	return false, leaderIsLate
}

// mayRespond reports whether clients may get the outcomes of an entry from this node. A leader that has just stepped down still
// responds for its last entries.
func (x *recordExchange) mayRespond() bool {
	return x.IsLeader() || x.proposer.entriesInFlight.Load() > 0
}

// mustPublish reports whether another version could make the first record of an entry again, if this node died with its own.
// A majority of newer members would do so without waiting, and a single older member would, because it never waits.
func (x *recordExchange) mustPublish() bool {
	upgrading := x.logic.isUpgrading()
	if (!upgrading && !x.sawNewer.Load()) || x.logic.accepted.Load() {
		return false
	}
	voters, newer := x.node.Voters(), 0
	for _, v := range voters {
		switch s := x.source(string(v.ID)); {
		case string(v.ID) == x.cfg.NodeID, s.unsupported.Load():
		case s.version.Load() > x.cfg.Version:
			newer++
		case upgrading && s.version.Load() < x.cfg.Version:
			return true
		}
	}
	return 2*newer > len(voters)
}

// publish sends a leader's record to the other voters, and reports whether a majority has it. It keeps trying while this node
// leads. A voter whose release records no outcomes counts as having it.
func (x *recordExchange) publish(r outcome.Record) bool {
	r.Led = true
	req := wire.Request{Data: r.AppendTo(nil)}
	for {
		voters := x.node.Voters()
		stored := make(chan bool, len(voters))
		for _, v := range voters {
			x.node.Background.Go(func() {
				p := raftnode.PeerOf(v)
				stored <- p.ID == x.cfg.NodeID || x.source(p.ID).unsupported.Load() || x.send(p, req)
			})
		}
		count := 0
		for range voters {
			if <-stored {
				count++
			}
			if 2*count > len(voters) {
				return true
			}
		}
		if !x.IsLeader() || !retry.Sleep(x.node.Gate.Ctx, x.cfg.Profile.Heartbeat/4) {
			return false
		}
	}
}

// send reports whether a member has stored the records in req.
func (x *recordExchange) send(p raftnode.Peer, req wire.Request) bool {
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	_, err := x.peers.Call(ctx, p, "Outcomes", req)
	return err == nil
}

// forOthers calls f concurrently for the other members that record outcomes, and waits. ctx ends after recordTimeout.
func (x *recordExchange) forOthers(f func(ctx context.Context, p raftnode.Peer)) {
	ctx, cancel := context.WithTimeout(x.node.Gate.Ctx, recordTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, srv := range x.node.Servers() {
		if p := raftnode.PeerOf(srv); p.ID != x.cfg.NodeID && !x.source(p.ID).unsupported.Load() {
			wg.Go(func() { f(ctx, p) })
		}
	}
	wg.Wait()
}

// compareEarlierEntries is called before the applier halts. If the node has gone ahead without a member, an earlier entry may
// differ too. That entry is the cause, so the error must name it.
func (x *recordExchange) compareEarlierEntries() {
	for _, s := range x.members.Range {
		if s.(*recordSource).silent.Load() {
			x.compareWithAll()
			return
		}
	}
}

// compareWithAll compares this node's new records with those of the other members, and lets the applier ask each member that
// keeps up. It makes no calls while nothing is new.
func (x *recordExchange) compareWithAll() {
	x.comparing <- struct{}{}
	defer func() { <-x.comparing }()
	applied, upgrading := x.applier.applied.get(), x.logic.isUpgrading()
	if !upgrading && x.applier.outcomes.LastIndex() == 0 {
		return
	}
	x.forOthers(func(ctx context.Context, p raftnode.Peer) {
		s := x.source(p.ID)
		mixed := upgrading || s.version.Load() > x.cfg.Version
		if m, _ := x.liveness.Member(p.ID); !mixed && (!m.Up || s.compared >= applied) {
			return
		}
		end, err := x.fetch(ctx, p, wire.Request{Index: s.compared, Until: applied}, func(r outcome.Record) error {
			// A node that is not deterministic must not stop another one that merely lags.
			if r.Index > applied && !mixed {
				return nil
			}
			err := x.storeOrReport(s, p.ID, r, applied)
			if err == nil { // a long backlog can take several calls
				s.compared = max(s.compared, min(r.Index, applied))
			}
			return err
		})
		if err == nil {
			s.compared = max(s.compared, min(end, applied))
			s.silent.Store(false)
		}
	})
}

// fetch passes a member's records after req.Index to use, and returns the index up to which the member has no others. A member
// with a lower version first waits until it has applied req.Until.
func (x *recordExchange) fetch(ctx context.Context, p raftnode.Peer, req wire.Request, use func(outcome.Record) error) (uint64, error) {
	req.Version = x.cfg.Version
	for {
		reply, err := x.peers.Call(ctx, p, "Outcomes", req)
		if err != nil {
			return 0, err
		}
		for _, r := range outcome.Decode(reply.Data) {
			if err := use(r); err != nil {
				return 0, err
			}
		}
		if len(reply.Data) < outcome.PageSize {
			return reply.Index, nil
		}
		req.Index = reply.Index
	}
}

// store adds a record for an entry that this node has yet to apply. A record that it already has takes precedence.
func (x *recordExchange) store(r outcome.Record) error {
	if r.Index > x.applier.applied.get() && !r.YieldsTo(x.cfg.Version) {
		x.applier.outcomes.Add(r)
	}
	return nil
}

// storeOrReport stores a member's record for an entry above applied, and compares any other with this node's own. If they
// differ, both nodes have applied the entry without the other's record. The node with the higher version then stops,
// unless that version has led since. In that case, it may have acknowledged its outcomes, so the other node stops.
func (x *recordExchange) storeOrReport(s *recordSource, id string, r outcome.Record, applied uint64) error {
	if r.Index > applied {
		return x.store(r)
	}
	own, known := x.applier.outcomes.Get(r.Index, r.Term)
	if !known {
		return nil
	}
	switch difference := outcome.Compare(r.Outcomes, own.Outcomes); {
	case difference == nil:
	case r.YieldsTo(x.cfg.Version): // that member is about to stop
		return errRecordsDiffer
	case own.YieldsTo(r.Version), r.Version > x.cfg.Version:
		x.applier.outcomes.Add(r) // if it replaces this node's record, the release stops at that entry in the next replay too
		x.yield(r, difference)
		return errRecordsDiffer
	case s.version.Load() < x.cfg.Version: // that member is about to stop
		return errRecordsDiffer
	case time.Since(s.reportedAt) >= mismatchWarnInterval:
		s.reportedAt = time.Now()
		x.log.Error("raftstore: a command had another outcome on this node than on another member; either their releases differ although "+
			"they have the same Config.Version, or apply is not deterministic", "member", id, "difference", x.applier.describe(r, difference))
		// No version says which node is right. The comparison of states names the minority, and keeps it from leading.
		x.node.Background.Go(func() {
			ctx, cancel := context.WithTimeout(x.node.Gate.Ctx, verifyTimeout)
			defer cancel()
			_, _ = x.Verify(ctx) // the next difference tries again
		})
	}
	return nil
}

// contradicts stores a record that a leader has published, and reports whether this node has other outcomes for the entry. If the
// node's own are the ones that must yield, it stops.
func (x *recordExchange) contradicts(r outcome.Record) bool {
	own, known := x.applier.outcomes.Get(r.Index, r.Term)
	if x.applier.outcomes.Add(r) != nil {
		return true
	}
	if difference := outcome.Compare(r.Outcomes, own.Outcomes); known && difference != nil && r.Index <= x.applier.applied.get() {
		x.yield(r, difference)
	}
	return false
}

// yield halts the applier, which has applied an entry with other outcomes than those of the record that prevails.
func (x *recordExchange) yield(r outcome.Record, difference *outcome.Difference) {
	err := x.applier.logicError(r, difference)
	if r.Index <= x.storage.Snapshots.LatestIndex() {
		err = fmt.Errorf("%w. This node's snapshot has the other outcome, so it needs a repair in any case", err)
	}
	x.applier.halt(err)
}

// Outcomes serves fetch and publish. The call does not go through run, because a node that is closing still applies entries.
func (svc *service) Outcomes(req *wire.Request, reply *wire.Reply) error {
	err := svc.Handle(req, func(ctx context.Context) (err error) {
		a := svc.store.applier
		switch accepted := svc.store.logic.accepted.Load(); {
		case a.outcomes == nil, accepted && len(req.Data) == 0: // accepted outcomes must not stop the other members
			return errOtherRelease
		case accepted:
			return nil
		case len(req.Data) > 0:
			if slices.ContainsFunc(outcome.Decode(req.Data), a.exchange.contradicts) {
				return errRecordsDiffer
			}
			return nil
		}
		if a.version < req.Version && a.outcomes.LastIndex() < req.Until {
			err = a.applied.wait(ctx, req.Until, svc.store.node.Stopped)
		}
		reply.Data, reply.Index = a.outcomes.Encode(req.Index, max(a.applied.get(), a.outcomes.LastIndex()))
		return err
	})
	if err != nil {
		setReplyError(reply, err)
	}
	return nil
}
