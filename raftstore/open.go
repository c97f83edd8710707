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
	s := &Store{
		cfg: cfg, log: cfg.Logger.With("node", cfg.NodeID), incarnation: newIncarnation(),
		futures: make(chan pending, 1024), answered: make(chan struct{}),
		leadAgain: make(chan struct{}, 1),
		closing:   make(chan struct{}), stopped: make(chan struct{}), ended: make(chan struct{}), failed: make(chan struct{}),
	}
	s.gate.init()
	s.leadership.init()
	s.detector.store = s
	s.peers = newPeerClients(s)
	s.mesh = newMesh(s)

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
	if s.dir, err = openDataDir(cfg.DataDir, cfg.NodeID, keys); err != nil {
		return nil, err
	}
	undo = append(undo, s.dir.close)
	if v := s.dir.meta.Version; v > cfg.Version {
		return nil, fmt.Errorf("%w: its log needs command version %d, but this release has %d", ErrTooOld, v, cfg.Version)
	}
	if s.snaps, err = s.dir.openSnapshots(cfg); err != nil {
		return nil, err
	}
	if s.files, err = s.dir.openChecked(cfg.LogStore, s.log); err != nil {
		return nil, err
	}
	undo = append(undo, func() { s.files.close() })
	if err = s.snaps.renew(s.log); err != nil {
		return nil, err
	}
	if err = s.checkMemory(); err != nil {
		return nil, err
	}
	if err = s.openRaft(m, &undo); err != nil {
		return nil, err
	}
	s.start()
	undo = nil
	if err := s.enter(ctx); err != nil {
		s.Crash()
		return nil, err
	}
	return s, nil
}

func newIncarnation() string {
	var b [12]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

func (s *Store) openNetwork() (err error) {
	var files *tlsFiles
	if s.cfg.TLS != nil {
		if files, err = newTLSFiles(*s.cfg.TLS, s.cfg.NodeID); err != nil {
			return err
		}
	}
	if s.mux, err = newMux(s.cfg, files); err != nil {
		return err
	}
	s.cfg.AdvertiseAddr = s.mux.advertise
	if s.cfg.TLS == nil && !onlyLocal(s.cfg) {
		s.log.Warn("raftstore: without TLS, everyone who can reach this address can read and change the log; set Config.TLS", "address", s.cfg.BindAddr)
	}
	for i, p := range s.cfg.Peers {
		if p.ID == s.cfg.NodeID && p.Addr == "" {
			s.cfg.Peers = append([]Peer(nil), s.cfg.Peers...)
			s.cfg.Peers[i].Addr = s.cfg.AdvertiseAddr
		}
	}
	s.mux.resolve, s.mux.admit, s.mux.removed = s.memberAt, s.mayCall, s.noteRemoval
	s.mux.self = func() (string, logPosition) { return s.dir.info().Cluster, s.position() }
	s.mux.serve[kindRPC] = s.serveRPC
	s.mux.serve[kindLiveness] = s.serveLiveness
	return nil
}

func (s *Store) openRaft(m Machine, undo *[]func()) (err error) {
	s.fsm = newFSM(m, s.cfg.Hooks, func() {
		s.mesh.nudge()
		s.leadership.wake()
	})
	s.fsm.stopping, s.fsm.onMetadata, s.fsm.onHalt = s.closing, s.onMetadata, s.fail
	s.files.log.checksums, s.files.log.damaged = &s.checksums, s.stop
	s.checksums.Store(s.dir.meta.Cluster != "")
	s.disk = newWatchedLog(&logCache{LogStore: s.files.log}, s.cfg, s.metrics, s.diskFailed)
	s.fsm.log = s.disk
	*undo = append(*undo, func() { s.disk.close(time.Second) })
	if err := dropReplaced(s.disk, s.snaps); err != nil {
		return fmt.Errorf("raftstore: %w", err)
	}
	follows := func(term uint64) bool {
		now := s.raft.CurrentTerm()
		return term < now || term == now && s.raft.State() == raft.Follower
	}
	s.trans = transport{memory: &s.memory, follows: follows, inbox: make(chan raft.RPC), NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: raftStream{s.mux}, MaxPool: 3, Timeout: max(10*s.cfg.Profile.Heartbeat, 2*time.Second),
		Logger: newHclog(s.log), MsgpackUseNewTimeFormat: true,
	})}
	*undo = append(*undo, func() { s.trans.Close() })
	s.dir.patience.start(s.log, s.stopped)
	stable := &patientStable{s.files.votes, &s.dir.patience, s.cfg.Hooks}
	s.raftLog = &raftLog{LogStore: s.disk, patience: &s.dir.patience, stop: s.stop, applied: func() uint64 { return s.raft.AppliedIndex() }}
	conf := raftConfig(s.cfg, s.log)
	conf.HeartbeatTimeout, conf.ElectionTimeout = neverTimeout, neverTimeout // until begin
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
	s.raft, err = raft.NewRaft(conf, s.fsm, s.raftLog, stable, s.snaps, s.trans)
	if err != nil {
		return cmp.Or(s.fsm.whyHalted(), fmt.Errorf("raftstore: start raft: %w", errors.Join(err, s.fsm.unread)))
	}
	return nil
}

// unreadable is the panic value that carries a log read error out of NewRaft.
type unreadable struct{ error }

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
			s.detector.electionTerm.Store(d.Term)
		}
		return false
	}))
	s.inbox = &inbox{raft: s.raft, log: s.raftLog, snaps: s.snaps, trans: s.trans, logger: s.log, stopped: s.stopped}
	s.inbox.base = logPosition{s.fsm.appliedTerm.get(), s.fsm.applied.get()}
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
