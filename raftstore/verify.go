package raftstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/rpc"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// verifier compares the nodes' states and results.
type verifier struct {
	*Store
	findings findings
}

// Verification is a comparison of the members' states.
type Verification struct {
	Index   uint64 // the log index at which the states were compared
	Members []MemberChecksum
	// SkippedFields names the stored fields of a Replicated that the checksums leave out, such as "Orders[].Total".
	// To compare them too, set Config.VerifyMarshaled.
	SkippedFields []string `json:",omitempty"`
}

// MemberChecksum is one member's part in a Verification.
type MemberChecksum struct {
	ID       string
	Voter    bool
	Checksum string // the SHA-256 of its state, in hex; empty if it was skipped
	Skipped  string // why it was not compared
	// Differs means that a majority of the voters has another state, or that there are several states and
	// none has a majority.
	Differs bool
}

const (
	// reachLimit is how long a member may take to reach the index. After that, it is skipped.
	reachLimit = 5 * time.Second
	// quietLimit is how long to wait for the log to grow to an index that lies ahead.
	quietLimit = time.Second
	// verifyLimit bounds a regular comparison.
	verifyLimit = 10 * time.Minute
	// recheckEvery is the longest interval between comparisons until all members are known to agree.
	recheckEvery = 10 * time.Second
	// verifyRest is how many times as long as a regular comparison took the leader waits before the next.
	verifyRest = 20
)

var errNotDeterministic = fmt.Errorf("raftstore: the machine does not implement Deterministic: %w", errors.ErrUnsupported)

var (
	errPassed = errors.New("a member has passed the index")
	errQuiet  = errors.New("the log has not reached the index")
)

var (
	errOtherRelease = errors.New("it runs another release")
	errCatchingUp   = errors.New("it is catching up")
)

// Verify compares checksums of the members' states at one log index, which includes everything that was
// acknowledged before the call. It can be called on any node, writes nothing to the log, and does not hold up
// commands. The leader also does it regularly; see Config.VerifyInterval. Members that are down, lag behind
// or have another Config.Version are skipped.
//
// For a Replicated, it compares the program's own value, except for caches and Verification.SkippedFields. It does
// hold up commands while it reads that value once.
//
// A difference is not an error, and stops no node. It is in the result, and all nodes report it in
// Member.Differs, their Logger and a metric, until a later comparison finds that member in a majority. A leader
// that differs from a majority hands over, so that its snapshots do not spread its state.
// To repair a member, stop it, call Repair, and start it again.
//
// Errors: errors.ErrUnsupported unless the machine is Deterministic or a Replicated, and those of Linearize.
func (s *Store) Verify(ctx context.Context) (Verification, error) {
	return s.verifier.verify(ctx, false)
}

// verify implements Verify. A routine comparison of a large Replicated uses copies instead of the live states.
func (vf *verifier) verify(ctx context.Context, routine bool) (Verification, error) {
	if _, ok := vf.applier.machine.(Deterministic); !ok {
		return Verification{}, errNotDeterministic
	}
	if !vf.node.Gate.Enter() {
		return Verification{}, ErrClosed
	}
	defer vf.node.Gate.Leave()
	ctx, cancel := vf.node.Gate.WhileOpen(ctx)
	defer cancel()
	// A node cannot go back to an index that it has passed. So on a busy cluster, aim further and further ahead.
	for ahead := uint64(0); ctx.Err() == nil; {
		at, err := vf.reads.join(ctx, vf.Store, false)
		if err != nil && ctx.Err() == nil {
			return Verification{}, err
		}
		v, err := vf.compareAt(ctx, format.Position{Term: at.Term, Index: at.Index + ahead}, routine)
		switch {
		case err == nil:
			v.judge()
			vf.announce(ctx, v)
			v.Index = vf.applier.show(v.Index)
			return v, nil
		case errors.Is(err, errPassed):
			ahead = 2*ahead + 1
		default:
			ahead = 0
		}
	}
	return Verification{}, context.Cause(ctx)
}

// compareAt collects the members' checksums. It fails with errPassed, with errQuiet, or because ctx has ended.
func (vf *verifier) compareAt(ctx context.Context, at format.Position, routine bool) (Verification, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	members := vf.node.Servers()
	v := Verification{Index: at.Index, Members: make([]MemberChecksum, len(members))}
	var wg sync.WaitGroup
	q := wire.Request{Index: at.Index, Term: at.Term, Version: vf.versions.releaseVersion(), Embedded: vf.versions.ownEmbeddedVersion(), Routine: routine}
	q.Flat = vf.versions.dataFormat() >= format.DataFormat2 // release 0.6.0 would ignore it
	if opaque := vf.opaqueFields(); vf.cfg.VerifyMarshaled {
		q.Marshaled = len(opaque) > 0
	} else {
		v.SkippedFields = opaque
	}
	for i, srv := range members {
		m := &v.Members[i]
		m.ID, m.Voter = string(srv.ID), srv.Suffrage == raft.Voter
		wg.Go(func() {
			switch sum, err := vf.askChecksum(ctx, raftnode.Peer{ID: m.ID, Addr: string(srv.Address)}, q); {
			case err != nil:
				m.Skipped = err.Error()
			case len(sum) == 0:
				abort(errPassed)
			default:
				m.Checksum = hex.EncodeToString(sum)
			}
		})
	}
	vf.node.Background.Go(func() {
		if retry.Sleep(ctx, quietLimit) { // ask the leader, because this node may lag
			if committed, err := vf.reads.join(ctx, vf.Store, false); err == nil && committed.Index < at.Index {
				abort(errQuiet)
			}
		}
	})
	wg.Wait()
	return v, context.Cause(ctx)
}

// askChecksum calls checksum on a member. A large state takes long, so it waits as long as the member is alive.
func (vf *verifier) askChecksum(ctx context.Context, p raftnode.Peer, q wire.Request) ([]byte, error) {
	if p.ID == vf.cfg.NodeID {
		return vf.checksum(ctx, &q)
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
	r, err := vf.peers.Call(ctx, p, "Checksum", q)
	switch {
	case errors.As(err, new(rpc.ServerError)): // it lacks the method
		return nil, errOtherRelease
	case errors.Is(err, peerrpc.ErrPeerNotAdmitted):
		return nil, errCatchingUp
	case errors.Is(err, ErrNoLeader), errors.Is(err, ErrOutcomeUnknown), errors.Is(err, ErrClosed):
		return nil, errors.New("it does not respond")
	case err == nil && r.Marshaled != q.Marshaled:
		return nil, errors.New("its release of the library lacks Config.VerifyMarshaled")
	}
	return r.Data, err
}

// Checksum returns the checksum of the state at an index, or nothing if this node has passed it.
func (v *service) Checksum(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(ctx context.Context) (err error) {
		r.Marshaled = q.Marshaled
		r.Data, err = v.s.verifier.checksum(ctx, q)
		return err
	})
}

func (vf *verifier) checksum(ctx context.Context, q *wire.Request) ([]byte, error) {
	machine, ok := vf.applier.machine.(Deterministic)
	if !ok || q.Version != vf.versions.releaseVersion() || q.Embedded != vf.versions.ownEmbeddedVersion() {
		return nil, errOtherRelease
	}
	ctx, cancel := vf.node.Gate.WhileOpen(ctx)
	defer cancel()
	scope := fingerprint.Scope{Marshaled: q.Marshaled, Flat: q.Flat}
	take := machine.DeterministicSnapshot
	if b := vf.applier.rebuilder; b != nil && q.Routine {
		take = func() (Snapshot, error) { return b.checksum(ctx, scope), nil }
	} else if m := vf.applier.typed; m != nil {
		take = func() (Snapshot, error) { return m.checksum(scope), nil }
	}
	reaching, cancel := context.WithTimeout(ctx, reachLimit)
	defer cancel()
	var state Snapshot
	err := vf.applier.appliedTerm.wait(reaching, q.Term, vf.node.Closing) // as in Linearize
	if err == nil {
		state, err = vf.applier.captureAt(reaching, q.Index, take)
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

// announce tells the result to the members that took part. One that misses it learns the next.
func (vf *verifier) announce(ctx context.Context, v Verification) {
	vf.findings.record(v, vf.applier.show(v.Index), vf.log)
	data, _ := json.Marshal(v) // can't fail: strings and numbers
	ctx, cancel := context.WithTimeout(ctx, liveness.SilenceTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range v.Members {
		if m.ID != vf.cfg.NodeID && m.Skipped == "" {
			wg.Go(func() {
				_, _ = vf.peers.Call(ctx, raftnode.Peer{ID: m.ID, Addr: vf.node.AddrOf(m.ID)}, "Verified", wire.Request{Data: data})
			})
		}
	}
	wg.Wait()
}

// Verified receives the result of another node's comparison.
func (v *service) Verified(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(context.Context) error {
		var result Verification
		if err := json.Unmarshal(q.Data, &result); err != nil {
			return err
		}
		v.s.verifier.findings.record(result, v.s.applier.show(result.Index), v.s.log)
		return nil
	})
}

// verifyRegularly compares the states whenever this node leads.
func (vf *verifier) verifyRegularly() {
	if _, ok := vf.applier.machine.(Deterministic); !ok || vf.cfg.VerifyInterval < 0 {
		return
	}
	_ = vf.RunWhileLeader(vf.node.Gate.Ctx, func(ctx context.Context, _ uint64) error { // only fails when the node stops
		var last time.Time
		var took time.Duration
		for retry.Sleep(ctx, min(vf.cfg.VerifyInterval, time.Second)) {
			routine := !vf.findings.anyDiffers() // only the live states can show that a difference is gone
			if routine && vf.applier.typed != nil && !vf.cfg.BackgroundSnapshots {
				continue
			}
			interval := vf.cfg.VerifyInterval
			if !vf.findings.allAgree() { // so that a repair shows soon, and restarted nodes learn of a difference
				interval = min(interval, recheckEvery)
			}
			if began := time.Now(); began.Sub(last) >= max(interval, verifyRest*took) {
				round, cancel := context.WithTimeout(ctx, verifyLimit)
				_, _ = vf.verify(round, routine) // a metric shows if it keeps failing
				cancel()
				last, took = time.Now(), time.Since(began)
			}
			vf.handOverIfDifferent(ctx)
		}
		return nil
	})
}

// handOverIfDifferent transfers leadership to a node that agreed with the majority, if this one did not.
func (vf *verifier) handOverIfDifferent(ctx context.Context) {
	for _, id := range vf.findings.betterThan(vf.cfg.NodeID) {
		_, err := vf.succession.askAble(ctx, raftnode.Peer{ID: id, Addr: vf.node.AddrOf(id)}, vf.duties.names())
		if err == nil && vf.succession.transferLocal(ctx, id) == nil {
			vf.log.Warn("raftstore: handed leadership over, because this node's state differs from the majority's", "to", id)
			return
		}
	}
}

// opaqueFields returns the stored fields of the state that are only compared with Config.VerifyMarshaled.
func (vf *verifier) opaqueFields() (paths []string) {
	if vf.applier.typed == nil {
		return nil
	}
	program := vf.applier.typed.program
	kinds := make(map[string]reflect.Type)
	for _, k := range program.Kinds {
		kinds[k.Name] = k.Args
	}
	for path, t := range fingerprint.WalkTypes(program.State, kinds) {
		if fingerprint.IsOpaque(t) {
			paths = append(paths, path)
		}
	}
	return paths
}

// majority returns the checksum that more than half of the voters have, or "", and how many different ones
// there are.
func (v *Verification) majority() (checksum string, different int) {
	votes, voters := make(map[string]int), 0
	for _, m := range v.Members {
		vote := 0
		if m.Voter {
			vote = 1
		}
		if voters += vote; m.Checksum != "" {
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

// judge sets Differs.
func (v *Verification) judge() {
	agreed, different := v.majority()
	for i, m := range v.Members {
		v.Members[i].Differs = different > 1 && m.Checksum != "" && m.Checksum != agreed
	}
}

// findings is what a node knows from comparisons. A finding stands until its member agrees with a majority or
// leaves the cluster.
type findings struct {
	mu       sync.Mutex
	index    uint64            // of the latest comparison
	problems map[string]string // by member
	agreeing []string          // the majority in the latest comparison
	complete bool              // that comparison included all members
	metrics  *metrics
}

// record takes a comparison with raft's index, and the index to show for it.
func (f *findings) record(v Verification, shown uint64, log *slog.Logger) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if v.Index < f.index {
		return
	}
	agreed, _ := v.majority()
	problems := make(map[string]string)
	f.agreeing, f.complete = nil, true
	for _, m := range v.Members {
		was := f.problems[m.ID]
		switch {
		case m.Differs && agreed != "":
			problems[m.ID] = fmt.Sprintf("its state differs from the majority's at log index %d", shown)
		case m.Differs:
			problems[m.ID] = fmt.Sprintf("the nodes' states differ at log index %d, and no majority agrees", shown)
		case was != "" && (agreed == "" || m.Checksum != agreed):
			problems[m.ID] = was
		case was != "":
			log.Info("raftstore: a member's state agrees with the majority's again", "member", m.ID, "index", shown)
		}
		if m.Differs && was == "" {
			log.Error("raftstore: the members' states differ", "member", m.ID, "problem", problems[m.ID], "checksum", m.Checksum)
		}
		if agreed != "" && m.Checksum == agreed {
			f.agreeing = append(f.agreeing, m.ID)
		}
		f.complete = f.complete && m.Checksum != ""
	}
	for id := range f.problems {
		if problems[id] == "" {
			f.metrics.differs.DeleteLabelValues(id)
		}
	}
	for _, m := range v.Members {
		if gauge := f.metrics.differs.WithLabelValues(m.ID); problems[m.ID] != "" { // the others are 0
			gauge.Set(1)
		}
	}
	f.index, f.problems = v.Index, problems
	if f.complete {
		f.metrics.verified.SetToCurrentTime()
	}
}

// of returns what is wrong with a member's state, or "".
func (f *findings) of(id string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.problems[id]
}

func (f *findings) anyDiffers() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.problems) > 0
}

func (f *findings) allAgree() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.complete && len(f.problems) == 0
}

// betterThan returns the members of the majority, if this one differs from it.
func (f *findings) betterThan(id string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.problems[id] == "" {
		return nil
	}
	return f.agreeing
}

const (
	// compareResultsEvery is how often a Replicated with new results compares them with those of the other members.
	compareResultsEvery = time.Second
	// warnEvery is how often it warns about the same member.
	warnEvery = time.Minute

	determinismAdvice = "apply must not depend on map order, the clock, randomness or a cache that a restart loses, " +
		"and nothing else may change the state; a test with storetest names the field"
)

// comparedResults is how far this node has got with another member.
type comparedResults struct {
	index  uint64
	warned time.Time
}

// compareResults compares checksums of the results of a Replicated with those of the other members, until the node
// closes. It writes nothing to the log.
func (vf *verifier) compareResults() {
	members := make(map[string]*comparedResults)
	for ctx := vf.node.Gate.Ctx; retry.Sleep(ctx, compareResultsEvery); {
		var wg sync.WaitGroup
		for _, srv := range vf.node.Servers() {
			p := raftnode.PeerOf(srv)
			m, _ := vf.liveness.Member(p.ID)
			if p.ID == vf.cfg.NodeID || !m.Up || len(m.Hello.Features) == 0 || m.Hello.Version != vf.cfg.Version {
				continue
			}
			done := cmp.Or(members[p.ID], &comparedResults{})
			if members[p.ID] = done; done.index < vf.applier.typed.ResultLog().Last() {
				wg.Go(func() { vf.compareResultsWith(ctx, p, done) })
			}
		}
		wg.Wait()
	}
}

func (vf *verifier) compareResultsWith(ctx context.Context, p raftnode.Peer, done *comparedResults) {
	ctx, cancel := context.WithTimeout(ctx, liveness.SilenceTimeout)
	defer cancel()
	r, err := vf.peers.Call(ctx, p, "Results", wire.Request{Index: done.index, Version: vf.cfg.Version})
	if err != nil {
		return // the next round asks again
	}
	done.index = max(done.index, min(r.Index, vf.applier.applied.get()))
	differ := slices.DeleteFunc(vf.applier.typed.ResultLog().Compare(r.Data), func(index uint64) bool { return index > done.index })
	vf.metrics.mismatches.WithLabelValues(p.ID).Add(float64(len(differ)))
	if len(differ) > 0 && time.Since(done.warned) >= warnEvery {
		done.warned = time.Now()
		vf.log.Warn("raftstore: a command had different results on this node and on another member; "+determinismAdvice,
			"member", p.ID, "index", vf.applier.show(differ[0]), "entries", len(differ))
	}
}

// Results returns the checksums of the results after an index, and an index up to which they are complete.
func (v *service) Results(q *wire.Request, r *wire.Reply) error {
	return v.run(q, r, func(context.Context) error {
		if v.s.applier.typed == nil || q.Version != v.s.cfg.Version {
			return errOtherRelease
		}
		r.Index = v.s.applier.applied.get()
		r.Data = v.s.applier.typed.ResultLog().Encode(q.Index)
		return nil
	})
}
