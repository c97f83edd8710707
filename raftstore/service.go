package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Nodes call each other with net/rpc and gob, many calls at a time on one connection for each pair of nodes; see package
// peerrpc. All calls share one request type and one reply type. The reply carries an error code, so that the caller gets an
// error that errors.Is still recognizes.
//
// This file has both ends of the calls that have no file of their own. The methods of service that belong to one subject
// are in that subject's file, such as Propose in propose.go.

// greeter exchanges hellos with the other nodes.
type greeter struct {
	cfg        *Config
	node       *raftnode.Node
	storage    *storage.Storage
	liveness   *liveness.Monitor
	membership *membership.Manager
	applier    *applier
	builds     *buildGuard
	logic      *logicGuard

	incarnation string // new with every Open; distinguishes a restarted process from the one that died
}

// forwarder passes the calls that need the leader on to it.
type forwarder struct {
	node       *raftnode.Node
	peers      *peerrpc.Client
	membership *membership.Manager
}

// hello returns this node's description of itself for the member with the id to; see liveness.Hello.
func (g *greeter) hello(to string) liveness.Hello {
	info := g.storage.Dir.Info()
	h := liveness.Hello{
		ID: g.node.ID, Incarnation: g.incarnation, Version: g.cfg.Version,
		Profile: liveness.Timers(g.cfg.Profile), Release: format.Release,
		Protocol: network.ProtocolVersion, Cluster: info.Cluster, CallerLog: g.liveness.Positions.Of(to), IsLeader: g.node.IsLeader(),
		LostData: info.Status() != storage.StatusMember, Replaying: g.membership.Replaying(), Applied: g.applier.applied.get(),
		ClockMs: g.cfg.Clock().UnixMilli(), EmbeddedVersion: g.applier.traits.embeddedVersion, AcceptsBatches: true,
	}
	// If the version rose now, the previous release could no longer take over after a replay that does not match.
	if g.logic.withholds.Load() {
		h.Version, h.NextVersion = g.membership.MinVersion(), g.cfg.Version
	}
	if len(g.cfg.Peers) > 0 {
		h.Bootstrapper = g.cfg.Peers[0].ID
	}
	for _, srv := range g.node.Servers() {
		h.Members = append(h.Members, string(srv.ID))
	}
	h.Encrypts = !g.storage.Dir.Keys.Empty()
	if t := &g.applier.traits; t.switchesBuilds {
		h.LogTimeMs = t.clock.knownMs()
		h.Features = t.features
		h.KindHashes = t.kindHashes
		h.RecordsOutcomes = true
		h.Build = g.builds.own().Name
		h.Formats = liveness.DataFormats{MaxSupported: format.DataFormat2, Active: g.membership.DataFormat()}
	}
	h.HasRecoveries = len(g.membership.Recoveries()) > 0
	h.Empty = info.Status() == storage.StatusEmpty && g.node.Raft.LastIndex() == 0
	h.Awaited = h.Empty && g.membership.IsAwaited()
	return h
}

// observeHello is called with each hello from another node. It fetches the recoveries that the node knows of,
// and adopts its log time.
func (g *greeter) observeHello(h liveness.Hello) {
	if h.HasRecoveries {
		g.membership.AskForRecoveries(h.ID)
	}
	if h.LogTimeMs != 0 && h.Cluster == g.storage.Dir.Info().Cluster {
		g.applier.traits.clock.observePeer(time.UnixMilli(h.LogTimeMs), h.Applied)
	}
}

// service has the methods that another node can call on one connection. Their names are part of the protocol. A call that
// needs the leader fails on any other node, instead of being forwarded again. The methods return nil and put any error into
// the reply, because net/rpc would send only its text.
type service struct {
	store *Store
	*peerrpc.ServerConn
}

// run serves a call with f, unless this node is closing or is not admitted to a cluster. The context of f ends when the
// caller gives up.
func (svc *service) run(req *peerrpc.Request, reply *peerrpc.Reply, f func(context.Context) error) error {
	if !svc.store.node.Gate.Enter() {
		setReplyError(reply, ErrClosed)
		return nil
	}
	defer svc.store.node.Gate.Leave()
	if err := svc.store.membership.CheckAdmitted(); err != nil {
		setReplyError(reply, err)
		return nil
	}
	if err := svc.Handle(req, f); errors.Is(err, ErrMemoryFull) && !errors.Is(err, ErrOutcomeUnknown) {
		peerrpc.SetMemoryFull(reply, err, svc.store.applier.traits.retries)
	} else if err != nil {
		setReplyError(reply, err)
	}
	return nil
}

// setReplyError stores err in a reply, with the hint about the leader if it is a NotLeaderError. An unknown outcome takes
// precedence, because ErrNotLeader would tell the caller that nothing was executed.
func setReplyError(reply *peerrpc.Reply, err error) {
	if e, ok := errors.AsType[*NotLeaderError](err); ok && !errors.Is(err, ErrOutcomeUnknown) {
		peerrpc.SetNotLeader(reply, err, raftnode.Peer{ID: e.LeaderID, Addr: e.LeaderAddr})
		return
	}
	peerrpc.SetError(reply, err)
}

// ReadIndex runs a round of the read protocol for a follower; see read.go.
func (svc *service) ReadIndex(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) (err error) {
		if !svc.store.IsLeader() {
			return svc.store.node.NotLeaderError()
		}
		at, err := svc.store.reader.joinRound(ctx, localOnly)
		reply.Term, reply.Index = at.Term, at.Index
		return err
	})
}

// Join serves a forwarded Store.Join.
func (svc *service) Join(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) error {
		return svc.store.members.joinLocal(ctx, Peer{ID: req.PeerID, Addr: req.PeerAddr}, req.Voter)
	})
}

// Remove serves a forwarded Store.Remove.
func (svc *service) Remove(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) error { return svc.store.members.removeLocal(ctx, req.PeerID) })
}

// Transfer serves a forwarded Store.Transfer.
func (svc *service) Transfer(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) error { return svc.store.succession.transferLocal(ctx, requested, req.PeerID) })
}

// Admit receives a leader's admission of this node. It does not go through run, because the node is not admitted yet.
func (svc *service) Admit(req *peerrpc.Request, reply *peerrpc.Reply) error {
	end := format.Position{Term: req.Term, Index: req.Index}
	err := svc.store.membership.Admit(membership.Admission{Cluster: req.Cluster, Version: req.Version, Log: end, DataFormat: req.DataFormat})
	// Stop if the node is rejected while its own version is held back (versions.isHeld). It would otherwise wait forever,
	// and only the leader's log would say why.
	if errors.Is(err, ErrTooOld) && svc.store.versions.isHeld() {
		svc.store.stopper.fail(err)
	}
	if err != nil {
		setReplyError(reply, err)
	}
	return nil
}

// Position serves the other members' polls, and their questions before an election. It returns the durable end of this
// node's log, its part in elections (see package election), its problems and warnings, its links to the other voters (see
// voters.go), its wall-clock time, and its eligibility.
func (svc *service) Position(req *peerrpc.Request, reply *peerrpc.Reply) error {
	p := svc.store.node.Position()
	reply.Index, reply.Term = p.Index, p.Term
	reply.Detail = svc.store.reporter.problem()
	reply.Harmless = reply.Detail != "" && svc.store.reporter.obstacle() == ""
	reply.Disk = peerrpc.DiskWorks
	if svc.store.storage.Problem() != "" {
		reply.Disk = peerrpc.DiskFails
	}
	reply.Reach = svc.store.voters.reachable()
	reply.ClockMs = svc.store.cfg.Clock().UnixMilli()
	reply.SyncTime = svc.store.storage.Log.Syncs.Expected()
	reply.Stage, reply.LedTerm = svc.store.election.Report()
	reply.Warning = svc.store.reporter.warning()
	reply.Trouble = svc.store.reporter.trouble()
	if !req.ReadsTrouble { // as a Detail, it would make this node unhealthy there, and several such nodes would look like a lost majority
		reply.Warning = joinNonEmpty(warningSeparator, reply.Warning, reply.Trouble)
	}
	reply.MemoryFull = svc.store.memory.reading().full
	reply.CannotLead = svc.store.checker.ineligibleReason()
	// req.Data is padding, with which the caller tests whether large messages get through in both directions.
	reply.Data = req.Data
	reply.Stalled = svc.store.voters.where((*liveness.Member).OutboundStalled)
	reply.Backers = svc.store.voters.expectedVotes()
	reply.Applying = svc.store.applier.isBehind(svc.store.node.Raft.CommitIndex())
	reply.SnapshotTime = svc.store.applier.lastSnapshotTime()
	if req.Fitness {
		reply.Fitness = svc.store.checker.report()
	}
	return nil
}

// Ask serves a forwarded Store.Ask, if this node is the leader.
func (svc *service) Ask(req *peerrpc.Request, reply *peerrpc.Reply) error {
	return svc.run(req, reply, func(ctx context.Context) (err error) {
		if !svc.store.IsLeader() {
			return svc.store.node.NotLeaderError()
		}
		reply.Data, err = respond(ctx, svc.store.cfg.Answer, req.Data)
		return err
	})
}

// Ask sends a question to the leader's Config.Answer and returns the response. It writes nothing to
// the log, and is meant for information that only the leader has. Errors: ErrNoLeader, ErrNotLeader,
// ErrClosed, the ctx error, or an error with the text of the one from Config.Answer.
func (s *Store) Ask(ctx context.Context, question []byte) ([]byte, error) {
	if !s.node.Gate.Enter() {
		return nil, ErrClosed
	}
	defer s.node.Gate.Leave()
	if s.IsLeader() {
		return respond(ctx, s.cfg.Answer, question)
	}
	leader, err := s.forwarder.otherLeader()
	if err != nil {
		return nil, err
	}
	reply, err := s.peers.Call(ctx, leader, "Ask", peerrpc.Request{Data: bytes.Clone(question)})
	return reply.Data, err
}

// respond passes a question of Ask to answer, which is Config.Answer.
func respond(ctx context.Context, answer func(context.Context, []byte) ([]byte, error), question []byte) (_ []byte, err error) {
	defer errs.CatchPanic(&err, "raftstore: Config.Answer")
	if answer == nil {
		return nil, errors.New("raftstore: the leader has no Config.Answer")
	}
	return answer(ctx, question)
}

// onLeader runs local if this node leads, or else calls method with req on the leader.
func (fw *forwarder) onLeader(ctx context.Context, method string, req peerrpc.Request, local func() error) error {
	if !fw.node.Gate.Enter() {
		return ErrClosed
	}
	defer fw.node.Gate.Leave()
	if fw.node.IsLeader() {
		return local()
	}
	leader, err := fw.otherLeader()
	if err != nil {
		return err
	}
	_, err = fw.peers.Call(ctx, leader, method, req)
	return err
}

// otherLeader returns the leader to forward to. It fails if no leader is known, or if that is this node.
func (fw *forwarder) otherLeader() (raftnode.Peer, error) {
	leader := fw.node.Leader()
	if leader.ID == "" {
		err := fw.membership.CheckAdmitted()
		switch {
		case err == nil:
			err = ErrNoLeader
		case errors.Is(err, ErrNotAdmitted): // it may soon be admitted, so let the caller retry
			err = fmt.Errorf("%w: %w", ErrNoLeader, err)
		}
		return raftnode.Peer{}, err
	}
	if leader.ID == fw.node.ID {
		// This node has only just been elected. The caller's retry finds that out.
		return raftnode.Peer{}, &NotLeaderError{}
	}
	return leader, nil
}
