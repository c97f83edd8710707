package raftstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// The same log must produce the same state on every node, which holds only if the user's machine is deterministic. This
// file checks that in two ways, neither of which writes to the log. Verify compares checksums of the whole states at one
// index, and findings keeps its results. With traits.results, compareResults also compares checksums of the latest commands'
// results all the time. See "Comparing states" in DESIGN.md.

// verifier compares the nodes' states and results.
type verifier struct {
	cfg      *Config
	node     *raftnode.Node
	peers    *peerrpc.Client
	liveness *liveness.Monitor
	applier  *applier
	metrics  *metrics
	findings *findings
	versions *versions
	reader   *reader
	builds   *buildGuard
}

// Verification is a comparison of the members' states.
type Verification struct {
	Index   uint64           // the log index at which the states were compared
	Members []MemberChecksum // one for each member, including those that were skipped
	// SkippedFields names the stored fields of a Replicated that the checksums leave out, such as "Orders[].Total".
	// To compare them too, set Config.VerifyMarshaled.
	SkippedFields []string `json:",omitempty"`
}

// MemberChecksum is one member's part in a Verification.
type MemberChecksum struct {
	ID       string // its Config.NodeID
	Voter    bool   // only voters count toward a majority
	Checksum string // the SHA-256 of its state, in hex; empty if it was skipped
	Skipped  string // why it was not compared
	// Differs means that a majority of the voters has another state, or that there are several states and
	// none has a majority.
	Differs bool
	// OtherBuild means that it differs from the build in force while it runs another, or has another's state; see Config.Build. It
	// then counts toward no majority, and needs no repair, because the next switch of builds replaces its state.
	OtherBuild bool `json:",omitempty"`
}

const (
	// reachTimeout is how long a member may take to reach the index. After that, it is skipped.
	reachTimeout = 5 * time.Second
	// quietTimeout is how long to wait for the log to grow to an index that lies ahead.
	quietTimeout = time.Second
	// verifyTimeout bounds each of the leader's regular comparisons.
	verifyTimeout = 10 * time.Minute
	// reverifyInterval is the longest interval between comparisons until all members are known to agree.
	reverifyInterval = 10 * time.Second
	// verifyRestFactor limits the share of time spent on comparisons: the leader waits this many times as long as its own part
	// in the last one took. The other members' times don't count, because one that is silent or lags would delay the next.
	verifyRestFactor = 20
)

// errNotDeterministic is the error of Verify for a machine whose states cannot be compared.
var errNotDeterministic = fmt.Errorf("raftstore: the machine does not implement Deterministic: %w", errors.ErrUnsupported)

// The reasons for which verify starts over with another index.
var (
	errIndexPassed     = errors.New("a member has passed the index")
	errIndexNotReached = errors.New("the log has not reached the index")
)

// Reasons for which a member is skipped; see MemberChecksum.Skipped.
var (
	errOtherRelease = errors.New("it runs another release")
	errCatchingUp   = errors.New("it is catching up")
)

// Verify compares checksums of the members' states at one log index, which includes everything that was
// acknowledged before the call. It can be called on any node, writes nothing to the log, and does not hold up
// commands. The leader also does it regularly; see Config.VerifyInterval. Members that are down, lag behind
// or have another Config.Version are skipped. Between builds, the one in force is trusted; see MemberChecksum.OtherBuild.
//
// For a Replicated, it compares the program's own value, except for caches and Verification.SkippedFields. It does
// hold up commands while it reads that value once.
//
// A difference is not an error, and stops no node. It is in the result, and all nodes report it in
// Member.Differs, their Logger and a metric, until a later comparison finds that member in a majority. A leader
// that differs from a majority hands over, so that its snapshots do not spread its state.
// A Replicated that differs refuses reads; see ErrStateDiffers. To repair a member, stop it, call Repair, and start it again.
//
// Errors: errors.ErrUnsupported unless the machine is Deterministic or a Replicated, and those of Linearize.
func (s *Store) Verify(ctx context.Context) (Verification, error) {
	v, _, err := s.verifier.verify(ctx, onRequest)
	return v, err
}

// verifyOnce compares the live states for the sake of the findings. If it fails, a later difference or the leader tries again.
func (vf *verifier) verifyOnce() {
	ctx, cancel := context.WithTimeout(vf.node.Gate.Ctx, verifyTimeout)
	defer cancel()
	_, _, _ = vf.verify(ctx, onRequest)
}

// onRequest names the value false of the argument routine of verifier.verify.
const onRequest = false

// verify implements Verify. If routine is true, nodes with traits.hashesCopies may hash rebuilt copies instead of their
// live states, so that no command is held up. cost is the time that this node's own checksums have taken.
func (vf *verifier) verify(ctx context.Context, routine bool) (_ Verification, cost time.Duration, _ error) {
	if vf.applier.traits.captureChecksum == nil {
		return Verification{}, 0, errNotDeterministic
	}
	if !vf.node.Gate.Enter() {
		return Verification{}, 0, ErrClosed
	}
	defer vf.node.Gate.Leave()
	ctx, cancel := vf.node.Gate.WhileOpen(ctx)
	defer cancel()
	// A node cannot go back to an index that it has passed. So on a busy cluster, aim further and further ahead.
	for ahead := uint64(0); ctx.Err() == nil; {
		at, err := vf.reader.joinRound(ctx, mayForward)
		if err != nil && ctx.Err() == nil { // if ctx has ended, compareAt fails too, and the loop ends with the cause
			return Verification{}, cost, err
		}
		v, took, err := vf.compareAt(ctx, format.Position{Term: at.Term, Index: at.Index + ahead}, routine)
		cost += took
		switch {
		case err == nil:
			v.markDiffering()
			vf.announce(ctx, v, routine && vf.applier.traits.hashesCopies)
			v.Index = vf.applier.externalIndex(v.Index)
			return v, cost, nil
		case errors.Is(err, errIndexPassed):
			ahead = 2*ahead + 1
		default:
			ahead = 0
		}
	}
	return Verification{}, cost, context.Cause(ctx)
}

// compareAt collects the members' checksums of the state at a position. It fails with errIndexPassed or errIndexNotReached,
// or because ctx has ended. A member that cannot take part is only marked as skipped. cost is as in verify.
func (vf *verifier) compareAt(ctx context.Context, at format.Position, routine bool) (_ Verification, cost time.Duration, _ error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	members := vf.node.Servers()
	v := Verification{Index: at.Index, Members: make([]MemberChecksum, len(members))}
	var wg sync.WaitGroup
	req := peerrpc.Request{
		Index: at.Index, Term: at.Term, Version: vf.versions.releaseVersion(), Embedded: vf.applier.traits.embeddedVersion,
		Routine: routine,
	}
	v.SkippedFields = vf.applier.machine.prepareComparison(&req)
	replies, began := make([]peerrpc.Reply, len(members)), time.Now()
	for i, srv := range members {
		m := &v.Members[i]
		m.ID = string(srv.ID)
		m.Voter = srv.Suffrage == raft.Voter
		wg.Go(func() {
			switch reply, err := vf.askChecksum(ctx, raftnode.Peer{ID: m.ID, Addr: string(srv.Address)}, req); {
			case err != nil:
				m.Skipped = err.Error()
			case len(reply.Data) == 0: // the member has passed the index
				abort(errIndexPassed)
			default:
				m.Checksum, replies[i] = hex.EncodeToString(reply.Data), reply
			}
			if m.ID == vf.node.ID {
				cost = time.Since(began)
			}
		})
	}
	// If the cluster has gone quiet, the log may never reach an index that lies ahead.
	vf.node.Background.Go(func() {
		if retry.Sleep(ctx, quietTimeout) { // ask the leader, because this node may lag
			if committed, err := vf.reader.joinRound(ctx, mayForward); err == nil && committed.Index < at.Index {
				abort(errIndexNotReached)
			}
		}
	})
	wg.Wait()
	v.markOtherBuilds(replies)
	return v, cost, context.Cause(ctx)
}

// markOtherBuilds sets OtherBuild for the foreign members that agree with no other kind of member. It skips one whose state has
// other types than all of those, because the checksums then say nothing.
func (v *Verification) markOtherBuilds(replies []peerrpc.Reply) {
	trusted, types := make(map[string]bool), make(map[string]bool)
	for i, m := range v.Members {
		if m.Checksum != "" && !replies[i].Foreign {
			trusted[m.Checksum], types[replies[i].TypeHash] = true, true
		}
	}
	for i := range v.Members {
		switch m := &v.Members[i]; {
		case !replies[i].Foreign, trusted[m.Checksum]:
		case types[replies[i].TypeHash]:
			m.OtherBuild = true
		default:
			m.Checksum, m.Skipped = "", "it runs another build"
		}
	}
}

// askChecksum returns a reply with a member's checksum, or without one if the member has passed the index. Hashing a large state
// takes long, so the call has no timeout, and is only canceled if the member falls silent.
func (vf *verifier) askChecksum(ctx context.Context, p raftnode.Peer, req peerrpc.Request) (reply peerrpc.Reply, err error) {
	if p.ID == vf.node.ID {
		err = vf.replyWithChecksum(ctx, &req, &reply)
		return reply, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	vf.node.Background.Go(func() {
		for retry.Sleep(ctx, liveness.EchoInterval) {
			if m, _ := vf.liveness.Member(p.ID); time.Since(m.LastContact) > liveness.SilenceTimeout {
				cancel()
			}
		}
	})
	reply, err = vf.peers.Call(ctx, p, "Checksum", req)
	switch {
	case errors.Is(err, peerrpc.ErrPeerNotAdmitted):
		err = errCatchingUp
	case errors.Is(err, ErrNoLeader), errors.Is(err, ErrOutcomeUnknown), errors.Is(err, ErrClosed):
		err = errors.New("it does not respond")
	}
	return reply, err
}

// Checksum serves askChecksum.
func (svc *service) Checksum(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) error { return svc.store.verifier.replyWithChecksum(ctx, req, reply) })
}

// replyWithChecksum fills in the reply to a call of Checksum.
func (vf *verifier) replyWithChecksum(ctx context.Context, req *peerrpc.Request, reply *peerrpc.Reply) (err error) {
	reply.Marshaled = req.Marshaled
	reply.TypeHash = vf.applier.machine.StateTypeHash()
	reply.Foreign = !vf.builds.mayAct() // a switch may come before the index, or after it
	reply.Data, err = vf.checksum(ctx, req)
	reply.Foreign = reply.Foreign || !vf.builds.mayAct()
	return err
}

// checksum returns the SHA-256 of this node's state at req.Index, or nothing if the node has passed that index. It captures
// the state between two entries, and hashes it while later ones are applied. Checksums are comparable only between nodes of
// the same release.
func (vf *verifier) checksum(ctx context.Context, req *peerrpc.Request) ([]byte, error) {
	t := &vf.applier.traits
	if t.captureChecksum == nil || req.Version != vf.versions.releaseVersion() || req.Embedded != t.embeddedVersion {
		return nil, errOtherRelease
	}
	ctx, cancel := vf.node.Gate.WhileOpen(ctx)
	defer cancel()
	take := func() (Snapshot, error) { return t.captureChecksum(ctx, req) }
	reachCtx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	var state Snapshot
	err := vf.applier.appliedTerm.wait(reachCtx, req.Term, vf.node.Closing) // as in Linearize
	if err == nil {
		state, err = vf.applier.captureAt(reachCtx, req.Index, take)
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return nil, errCatchingUp
	case errors.Is(err, context.Canceled):
		return nil, context.Cause(ctx)
	case err != nil || state == nil:
		return nil, err
	}
	defer state.Release()
	sum := sha256.New()
	if _, err := state.WriteTo(&pacedWriter{w: sum, stopping: ctx.Done(), since: time.Now()}); err != nil {
		return nil, err
	}
	return sum.Sum(nil), nil
}

// announce records the result of a comparison, and sends it to the members that respond, so that every node reports the
// same findings. A member that misses it learns the next one. rebuilt is as in findings.record.
func (vf *verifier) announce(ctx context.Context, v Verification, rebuilt bool) {
	vf.findings.record(ctx, v, rebuilt, vf.applier.externalIndex(v.Index), vf.node.Logger)
	data, _ := json.Marshal(v) // can't fail: strings and numbers
	ctx, cancel := context.WithTimeout(ctx, liveness.SilenceTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range v.Members {
		peer, _ := vf.liveness.Member(m.ID)
		if m.ID != vf.node.ID && (m.Skipped == "" || (peer.Up && peer.PollIsFresh())) {
			to := raftnode.Peer{ID: m.ID, Addr: vf.node.AddrOf(m.ID)}
			wg.Go(func() { _, _ = vf.peers.Call(ctx, to, "Verified", peerrpc.Request{Data: data, Routine: rebuilt}) })
		}
	}
	wg.Wait()
}

// Verified receives the result of another node's comparison.
func (svc *service) Verified(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) error {
		var result Verification
		if err := json.Unmarshal(req.Data, &result); err != nil {
			return err
		}
		svc.store.findings.record(ctx, result, req.Routine, svc.store.applier.externalIndex(result.Index), svc.store.log)
		return nil
	})
}

// verifyRegularly is a leader task that compares the states at intervals. With traits.hashesCopies but without
// Config.BackgroundSnapshots, it only does so while a difference is known or results have differed, because that holds up commands.
func (vf *verifier) verifyRegularly(ctx context.Context, _ uint64) error {
	var lastEndedAt time.Time
	var cost time.Duration
	for retry.Sleep(ctx, min(vf.cfg.VerifyInterval, time.Second)) {
		routine := !vf.isDifferenceKnown() // only the live states can show that a difference is gone
		if routine && vf.applier.traits.hashesCopies && !vf.cfg.BackgroundSnapshots {
			continue
		}
		interval := vf.cfg.VerifyInterval
		if !routine || !vf.findings.allAgree() { // so that a repair shows soon, and restarted nodes learn of a difference
			interval = min(interval, reverifyInterval)
		}
		if time.Since(lastEndedAt) >= max(interval, verifyRestFactor*cost) {
			roundCtx, cancel := context.WithTimeout(ctx, verifyTimeout)
			_, cost, _ = vf.verify(roundCtx, routine) // a metric shows if it keeps failing
			cancel()
			lastEndedAt = time.Now()
		}
	}
	return nil
}

// isDifferenceKnown reports whether this node or another member knows of a state that differs. A leader that has restarted since the
// last comparison knows of none, but must still find out whether the other members' findings hold.
func (vf *verifier) isDifferenceKnown() bool {
	return vf.findings.anyDiffers() || slices.ContainsFunc(vf.node.Servers(), func(srv raft.Server) bool {
		m, _ := vf.liveness.Member(string(srv.ID))
		return m.Up && m.Eligibility != nil && m.Eligibility.KnowsDifference
	})
}

// majority returns the checksum that more than half of the voters have, or "", and how many different checksums there are.
// Skipped voters count toward the total.
func (v *Verification) majority() (checksum string, distinct int) {
	votes, voters := make(map[string]int), 0
	for _, m := range v.Members {
		if m.OtherBuild {
			continue
		}
		vote := 0
		if m.Voter {
			vote = 1
		}
		voters += vote
		if m.Checksum != "" {
			votes[m.Checksum] += vote
		}
	}
	for sum, n := range votes {
		if n > voters/2 {
			checksum = sum
		}
	}
	return checksum, len(votes)
}

// markDiffering sets Differs for each member.
func (v *Verification) markDiffering() {
	agreed, distinct := v.majority()
	for i, m := range v.Members {
		v.Members[i].Differs = m.OtherBuild || (distinct > 1 && m.Checksum != "" && m.Checksum != agreed)
	}
}

const (
	// compareResultsInterval is how often a node with new results compares them with those of the other members.
	compareResultsInterval = time.Second
	// mismatchWarnInterval is the minimum time between two warnings about the same member.
	mismatchWarnInterval = time.Minute

	// determinismAdvice ends each message about a program that is not deterministic.
	determinismAdvice = "apply must not depend on map order, the clock, randomness or a cache that a restart loses, " +
		"and nothing else may change the state; a test with storetest names the field"
)

// comparedResults is how far this node has compared its results with those of another member.
type comparedResults struct {
	index    uint64    // the results up to here have been compared
	warnedAt time.Time // when a mismatch was last logged
}

// compareResults compares checksums of this node's results with those of the other members that have the same
// Config.Version, until the node closes. comparesResultsWith says which builds take part. It makes no calls while
// there are no new results.
func (vf *verifier) compareResults() {
	members := make(map[string]*comparedResults)
	for ctx := vf.node.Gate.Ctx; retry.Tick(ctx, compareResultsInterval); {
		var wg sync.WaitGroup
		for _, srv := range vf.node.Servers() {
			p := raftnode.PeerOf(srv)
			m, _ := vf.liveness.Member(p.ID)
			hasResults := len(m.Hello.Features) > 0 // only a machine with traits.results announces features
			if p.ID == vf.node.ID || !m.Up || !hasResults || m.Hello.Version != vf.cfg.Version || !vf.comparesResultsWith(&m) {
				continue
			}
			compared := cmp.Or(members[p.ID], &comparedResults{})
			members[p.ID] = compared
			compared.index = max(compared.index, vf.applier.resultsCountAfter())
			if compared.index < vf.applier.traits.results.Last() {
				wg.Go(func() { vf.compareResultsWith(ctx, p, compared) })
			}
		}
		wg.Wait()
	}
}

// comparesResultsWith reports whether this node compares its results with a member's. A new build does so too, if a comparison of the
// states could follow, so that a release that differs is noticed before it takes over.
func (vf *verifier) comparesResultsWith(m *liveness.Member) bool {
	s, a := polled(m), vf.applier
	return vf.builds.mayAct() || (s != nil && s.MayAct() && s.OwnTypes == a.origin.types && s.Build != vf.builds.own() && !a.isSuperseded())
}

// resultsCountAfter returns the index after which this node's results are compared. Earlier ones may come from a foreign state, which a
// switch or the leader's snapshot has replaced since.
func (a *applier) resultsCountAfter() uint64 {
	return max(a.builds().Since, a.origin.replacedAt.Load())
}

// compareResultsWith fetches a member's checksums after compared.index, and compares those of the entries that both nodes have
// applied.
func (vf *verifier) compareResultsWith(ctx context.Context, p raftnode.Peer, compared *comparedResults) {
	ctx, cancel := context.WithTimeout(ctx, liveness.SilenceTimeout)
	defer cancel()
	reply, err := vf.peers.Call(ctx, p, "Results", peerrpc.Request{Index: compared.index, Version: vf.cfg.Version})
	if err != nil {
		return // the next round asks again
	}
	end := min(reply.Index, vf.applier.applied.get())
	differ := slices.DeleteFunc(vf.applier.traits.results.Compare(reply.Data), func(index uint64) bool { return index > end })
	if vf.applier.resultsCountAfter() > compared.index { // a switch has come during the call
		return
	}
	compared.index = max(compared.index, end)
	if len(differ) > 0 {
		vf.findings.noteOtherResults(differ[len(differ)-1])
	}
	if !vf.builds.mayAct() { // another build may rightly return other results, so only the comparison of states raises an alarm
		return
	}
	vf.metrics.mismatches.WithLabelValues(p.ID).Add(float64(len(differ)))
	if len(differ) > 0 && time.Since(compared.warnedAt) >= mismatchWarnInterval {
		compared.warnedAt = time.Now()
		vf.node.Logger.Warn("raftstore: a command had different results on this node and on another member; "+determinismAdvice,
			"member", p.ID, "index", vf.applier.externalIndex(differ[0]), "entries", len(differ))
	}
}

// Results serves compareResultsWith. It returns the checksums of the results after req.Index, and an index up to which they
// are complete.
func (svc *service) Results(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(context.Context) error {
		if svc.store.applier.traits.results == nil || req.Version != svc.store.cfg.Version || !svc.store.builds.mayAct() {
			return errOtherRelease
		}
		reply.Index = svc.store.applier.applied.get()
		reply.Data = svc.store.applier.traits.results.Encode(max(req.Index, svc.store.applier.resultsCountAfter()))
		if !svc.store.builds.mayAct() { // a switch may come in between
			reply.Data = nil
			return errOtherRelease
		}
		return nil
	})
}
