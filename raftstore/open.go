package raftstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// Open starts a node and returns once it is running. Use WaitLeader to wait until
// the cluster is, too. ctx applies only to opening. The machine must be empty:
// its state comes from the newest snapshot and the log.
//
// Errors: ErrLocked, ErrWrongNode, ErrWrongVersion, ErrTooOld, ErrAddrInUse,
// *KeyError, *DamagedError, or a description of what is wrong with cfg.
func Open(ctx context.Context, cfg Config, m Machine) (_ *Store, err error) {
	defer exportError(&err)
	if v, ok := m.(Versioner); ok && cfg.Version == 0 {
		cfg.Version = v.CommandVersion()
	}
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	keys, err := readKeys(cfg.EncryptionKeyFile)
	if err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s := newStore(cfg, m)

	// If a step fails, undo the earlier ones in reverse order.
	var undo []func()
	defer func() {
		if err != nil {
			for i := len(undo) - 1; i >= 0; i-- {
				undo[i]()
			}
		}
	}()
	if s.metrics, err = newMetrics(cfg, s); err != nil {
		return nil, err
	}
	s.findings.metrics = s.metrics
	undo = append(undo, func() { s.metrics.unregister() })
	if err = s.openNetwork(); err != nil {
		return nil, err
	}
	undo = append(undo, func() { s.mux.cut(); s.mux.wait() })
	if s.storage, err = openDisk(s.storageConfig(keys)); err != nil {
		return nil, err
	}
	undo = append(undo, func() { s.storage.close(time.Second) })
	s.connectParts()
	undo = append(undo, func() { s.trans.Close() })
	if err = s.openRaft(); err != nil {
		return nil, err
	}
	s.start()
	undo = nil
	if err := s.membership.enter(ctx); err != nil {
		s.Crash()
		return nil, err
	}
	return s, nil
}

// newStore returns a store that has neither a port nor files yet.
func newStore(cfg Config, m Machine) *Store {
	s := &Store{
		cfg: cfg, log: cfg.Logger.With("node", cfg.NodeID), incarnation: newIncarnation(),
		leader: leaderState{leadAgain: make(chan struct{}, 1)},
		exit:   exit{ended: make(chan struct{}), failed: make(chan struct{})},
	}
	s.raftNode = newRaftNode(cfg.NodeID, s.log, func(leader xPeer) error { return &NotLeaderError{leader.ID, leader.Addr} })
	s.fsm = newFSM(m, cfg.Hooks, func() {
		s.mesh.nudge()
		s.leadership.wake()
	})
	s.fsm.stopping, s.fsm.onHalt = s.closing, s.fail
	s.fsm.onMetadata = func(c *metadata) {
		if err := s.membership.adopt(c); err != nil {
			s.stop(err)
		}
	}
	return s
}

func newIncarnation() string {
	var b [12]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

func (s *Store) openNetwork() (err error) {
	var files *tlsFiles
	if s.cfg.TLS != nil {
		if files, err = newTLSFiles(tlsPaths(*s.cfg.TLS), s.cfg.NodeID); err != nil {
			return err
		}
	}
	ln, err := s.cfg.Transport.Listen(s.cfg.BindAddr)
	if err != nil {
		return fmt.Errorf("raftstore: listen on %s: %w", s.cfg.BindAddr, err)
	}
	s.mux = newMux(muxConfig{
		NodeID: s.cfg.NodeID, Listener: ln, AdvertiseAddr: s.cfg.AdvertiseAddr, Dial: s.cfg.Transport.Dial, TLS: files, Logger: s.cfg.Logger,
	})
	s.addr = s.mux.advertise
	if s.cfg.TLS == nil && !onlyLocal(s.cfg) {
		s.log.Warn("raftstore: without TLS, everyone who can reach this address can read and change the log; set Config.TLS", "address", s.cfg.BindAddr)
	}
	return nil
}

func (s *Store) storageConfig(keys *keyring) diskConfig {
	c := diskConfig{
		DataDir: s.cfg.DataDir, NodeID: s.cfg.NodeID, Version: s.cfg.Version, Keys: keys, LogStore: logKind(s.cfg.LogStore),
		SnapshotRetain: s.cfg.SnapshotRetain, DiskDeadline: s.cfg.DiskDeadline, Logger: s.log,
		OnAppend: func(took time.Duration) { s.metrics.diskWrite.Observe(took.Seconds()) },
		OnStall:  s.metrics.diskStalls.Inc, OnFailure: s.diskFailed, OnDamage: s.stop,
	}
	if hook := s.cfg.Hooks.Disk; hook != nil {
		c.Hook = func(op writeOp, write func() error) error { return hook(DiskOp(op), write) }
	}
	return c
}

// connectParts creates the parts that need the port or the files.
func (s *Store) connectParts() {
	profile := timers(s.cfg.Profile)
	s.peers = newPeerClients(s.raftNode, s.mux, profile.Heartbeat)

	watch := meshConfig{Profile: profile, Hello: s.hello, OnHello: s.observeHello, CouldServeMore: s.couldServeMore, Yield: s.yield}
	if !s.cfg.DisableCrashDetector {
		watch.Campaign = s.campaign
	}
	s.mesh = newMesh(s.raftNode, s.mux, s.peers, watch)

	members := membershipConfig{
		Profile: profile, Version: s.cfg.Version, JoinHelp: s.cfg.JoinHelp, Metadata: s.fsm.metadata.Load, Applied: s.AppliedIndex,
	}
	for _, p := range s.cfg.Peers {
		members.Peers = append(members.Peers, xPeer{p.ID, cmp.Or(p.Addr, s.addr)}) // only a single node may omit its address
	}
	s.membership = newMembership(s.raftNode, s.storage, s.mux, s.peers, s.mesh, members)

	s.mux.handle(handlers{
		Calls: s.serveRPC, Liveness: s.mesh.serveLiveness,
		MemberAt: s.memberAt, Authorize: s.membership.mayCall, Removed: s.membership.noteRemoval,
		Self: func() (string, logPosition) { return s.storage.dir.info().Cluster, s.position() },
	})
	timeout := max(10*profile.Heartbeat, 2*time.Second)
	s.trans = newTransport(s.raftNode, s.mux.streamLayer(), timeout, s.cfg.MaxCommandBytes, s.mesh.memory.note)
	s.fsm.log = s.storage.log
}

func (s *Store) openRaft() (err error) {
	s.storage.dir.patience.start(s.log, s.stopped)
	log := newRaftLog(s.raftNode, s.storage, s.stop)
	conf := raftConfig(s.cfg, s.log)
	conf.HeartbeatTimeout, conf.ElectionTimeout = neverTimeout, neverTimeout // until it is admitted
	defer func() {
		why := recover()
		cause, _ := why.(error)
		switch u, ok := why.(unreadable); {
		case ok:
			err = u.error
		case errors.Is(cause, raft.ErrLogNotFound) && s.fsm.unread != nil: // raft has fallen back on an older snapshot
			err = fmt.Errorf("raftstore: restore the latest snapshot: %w", s.fsm.unread)
		case why != nil:
			panic(why)
		}
	}()
	s.raft, err = raft.NewRaft(conf, s.fsm, log, newStable(s.storage), s.storage.snaps, s.trans)
	if err != nil {
		return cmp.Or(s.fsm.whyHalted(), fmt.Errorf("raftstore: start raft: %w", errors.Join(err, s.fsm.unread)))
	}
	s.inbox = newInbox(s.trans, log, s.storage.snaps, logPosition{s.fsm.appliedTerm.get(), s.fsm.applied.get()})
	return nil
}

// unreadable is the panic value that carries a log read error out of NewRaft.
type unreadable struct{ error }

// maxReadAhead is how many bytes of the log raft reads for one message.
const maxReadAhead = 64 << 20

func raftConfig(cfg Config, log *slog.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(cfg.NodeID)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = cfg.Profile.Heartbeat, cfg.Profile.Election, cfg.Profile.Lease
	c.CommitTimeout = cfg.CommitTimeout
	// Callers have their own timeouts, so raft's enqueue timeout needn't be exact.
	c.BatchApplyCh = true
	c.MaxAppendEntries = max(1, min(c.MaxAppendEntries, maxReadAhead/cfg.MaxCommandBytes))
	c.ShutdownOnRemove = false
	c.TrailingLogs, c.SnapshotThreshold = cfg.TrailingLogs, neverByItself // see compact.go
	c.NoLegacyTelemetry = true
	c.Logger = newHclog(log)
	return c
}

// start begins to serve. Nothing can fail from here on.
func (s *Store) start() {
	events := make(chan raft.Observation, 16)
	s.raft.RegisterObserver(raft.NewObserver(events, false, func(o *raft.Observation) bool {
		switch d := o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		case raft.RequestVoteRequest:
			s.mesh.sawVoteRequest(d.Term)
		}
		return false
	}))
	s.bg.Go(s.inbox.run)
	s.bg.Go(s.awaitFutures)
	s.bg.Go(s.compact)
	s.bg.Go(s.verifyRegularly)
	s.bg.Go(s.watchCommits)
	s.bg.Go(func() { s.watchLeadership(events) })
	s.bg.Go(s.mesh.run)
	if s.mux.tls != nil {
		s.bg.Go(s.watchCertificates)
	}
	s.mux.start()
}
