package raftstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// Open starts a node and returns once it is running. Use WaitLeader to wait until
// the cluster is, too. ctx applies only to opening. The machine must be empty:
// its state comes from the newest snapshot and the log.
//
// Errors: ErrLocked, ErrWrongNode, ErrWrongVersion, ErrTooOld, ErrAddrInUse, ErrReplaced,
// *KeyError, *DamagedError, or a description of what is wrong with cfg.
func Open(ctx context.Context, cfg Config, m Machine) (_ *Store, err error) {
	defer exportError(&err)
	if v, ok := m.(Versioner); ok && cfg.Version == 0 {
		cfg.Version = v.CommandVersion()
	}
	adaptiveDeadline := cfg.DiskDeadline == 0
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	keys, err := crypt.ReadKeys(cfg.EncryptionKeyFile)
	if err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s := newStore(cfg, m)
	s.adaptiveDeadline = adaptiveDeadline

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
	s.verifier.findings.metrics = s.metrics
	undo = append(undo, func() { s.metrics.unregister() })
	if err = s.openNetwork(); err != nil {
		return nil, err
	}
	listening := time.Now()
	undo = append(undo, func() { s.mux.Close(); s.mux.Wait() })
	if s.storage, err = storage.Open(s.storageConfig(keys)); err != nil {
		return nil, err
	}
	undo = append(undo, func() { s.storage.Close(time.Second) })
	s.connectParts(listening)
	undo = append(undo, func() { s.transport.Close() })
	if err = s.openRaft(); err != nil {
		return nil, err
	}
	s.start()
	undo = nil
	if err := s.membership.Start(ctx); err != nil {
		s.Crash()
		return nil, err
	}
	return s, nil
}

// newStore returns a store that has neither a port nor files yet.
func newStore(cfg Config, m Machine) *Store {
	s := &Store{
		cfg: cfg, log: cfg.Logger.With("node", cfg.NodeID), incarnation: newIncarnation(), settings: settingsOf(cfg),
		exit: exit{ended: make(chan struct{}), failed: make(chan struct{})},
	}
	s.proposer = proposer{Store: s}
	s.archiver = archiver{Store: s}
	s.restorer = restorer{Store: s}
	s.verifier = verifier{Store: s}
	s.checker = fitnessChecker{Store: s}
	s.succession = succession{Store: s}
	s.converter = converter{Store: s, conversion: conversion{due: make(chan struct{}, 1)}}
	s.epochs = epochRunner{Store: s}
	s.reporter = reporter{Store: s}
	s.node = raftnode.New(cfg.NodeID, s.log, func(leader raftnode.Peer) error { return &NotLeaderError{leader.ID, leader.Addr} })
	s.proposer.toLog = proposal.NewQueue(1, s.proposer.prepareEntry)
	s.proposer.toLeader = proposal.NewQueue(maxForwarded, s.proposer.prepareCall)
	s.applier = newApplier(m, cfg.Hooks, func() {
		s.liveness.Refresh()
		s.node.Leadership.Wake()
	})
	s.applier.stopping, s.applier.onHalt = s.node.Closing, s.fail
	if s.applier.typed != nil {
		s.applier.typed.attach(s)
		if cfg.BackgroundSnapshots {
			s.applier.rebuilder = &rebuilder{s: s, turn: semaphore.NewWeighted(1)}
		}
	}
	s.applier.onMetadata = func(c *format.Metadata) {
		if err := s.membership.Adopt(c); err != nil {
			s.stop(err)
		}
		s.converter.conversion.wake()
	}
	return s
}

func newIncarnation() string {
	var b [12]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

func (s *Store) openNetwork() (err error) {
	var files *network.TLSFiles
	if s.cfg.TLS != nil {
		if files, err = network.NewTLSFiles(network.TLSPaths(*s.cfg.TLS), s.cfg.NodeID); err != nil {
			return err
		}
	}
	ln, err := s.cfg.Transport.Listen(s.cfg.BindAddr)
	if err != nil {
		return fmt.Errorf("raftstore: listen on %s: %w", s.cfg.BindAddr, err)
	}
	s.mux = network.NewMux(network.Config{
		NodeID: s.cfg.NodeID, Listener: ln, AdvertiseAddr: s.cfg.AdvertiseAddr, Dial: s.cfg.Transport.Dial, TLS: files, Logger: s.cfg.Logger,
	})
	s.node.Addr, s.cfg.AdvertiseAddr = s.mux.Addr, s.mux.Addr
	if s.cfg.TLS == nil && !onlyLocal(s.cfg) {
		s.log.Warn("raftstore: without TLS, everyone who can reach this address can read and change the log; set Config.TLS", "address", s.cfg.BindAddr)
	}
	return nil
}

func (s *Store) storageConfig(keys *crypt.Keyring) storage.Config {
	c := storage.Config{
		DataDir: s.cfg.DataDir, NodeID: s.cfg.NodeID, Version: s.cfg.Version, Keys: keys, LogStore: storage.LogKind(s.cfg.LogStore),
		SnapshotRetain: s.cfg.SnapshotRetain, DiskDeadline: s.cfg.DiskDeadline, AdaptiveDeadline: s.adaptiveDeadline, Logger: s.log,
		Format3Since: format3Since(s.applier.machine), VersionOf: s.commandSetOf,
		OnAppend: func(took time.Duration) { s.metrics.diskWrite.Observe(took.Seconds()) },
		OnStall:  s.metrics.diskStalls.Inc, OnFailure: s.succession.diskFailed, OnDamage: s.stop, OnGone: s.fail,
	}
	if hook := s.cfg.Hooks.Disk; hook != nil {
		c.Hook = func(op storage.WriteOp, write func() error) error { return hook(DiskOp(op), write) }
	}
	return c
}

// connectParts creates the parts that need the port or the files. listening is when the port was opened.
func (s *Store) connectParts(listening time.Time) {
	profile := liveness.Timers(s.cfg.Profile)
	s.peers = peerrpc.NewClient(s.node, s.mux, profile.Heartbeat)

	s.election = election.New(s.node, s.peers, election.Config{
		Heartbeat: profile.Heartbeat, Election: profile.Election, SyncTime: s.storage.Log.Syncs.Expected,
		Defers: s.succession.defersCandidacy,
	})

	watch := liveness.Config{
		Profile: profile, Hello: s.hello, OnHello: s.observeHello, OnPoll: s.election.NoteSpeed,
		AppendsFail: func(id string) bool { return s.IsLeader() && s.transport.Failing(raft.ServerID(id)) },
	}
	if !s.cfg.DisableCrashDetector {
		watch.TakeOver = s.succession.takeOver
	}
	s.liveness = liveness.NewMonitor(s.node, s.mux, s.peers, watch)

	s.transport = workaround.NewTransport(s.node, workaround.Config{
		Stream: s.mux.StreamLayer(), Log: s.storage.Log, Snapshots: s.storage.Snapshots.OnlyLatest(), MaxCommandBytes: s.cfg.MaxCommandBytes,
		Timeout: max(10*profile.Heartbeat, 2*time.Second), Lease: profile.Lease, CommitTimeout: s.cfg.CommitTimeout,
		Stored: s.liveness.Logs.Record, LogOf: s.liveness.Logs.Of, Reconnected: s.liveness.Reconnected, HangUp: s.mux.HangUpRaft,
	})
	s.applier.onCommit = s.proposer.announceCommit
	s.raftLog = workaround.NewLog(s.transport, s.storage, s.stop)
	members := membership.Config{
		Profile: profile, Version: s.cfg.Version, JoinHelp: s.cfg.JoinHelp, Metadata: s.applier.metadata.Load, Applied: s.applier.applied.get,
		Formats:          s.converter.ownFormats(),
		MembersCommitted: s.raftLog.MembersCommitted,
		RaiseTerm:        func(term uint64) error { return s.inbox.RaiseTerm(term) },
		ConfirmLeader: func(ctx context.Context) error {
			_, err := s.reads.join(ctx, s, false)
			return err
		},
		LatestWork: s.applier.work.Load, Listening: listening,
		HasWork: s.applier.hasWork, Stop: s.fail, NewAddress: strings.HasSuffix(s.cfg.BindAddr, ":0"),
	}
	for _, p := range s.cfg.Peers {
		members.Peers = append(members.Peers, raftnode.Peer{ID: p.ID, Addr: cmp.Or(p.Addr, s.node.Addr)}) // only a single node may omit its address
	}
	s.membership = membership.NewManager(s.node, s.storage, s.mux, s.peers, s.liveness, members)

	s.mux.Handle(network.Handlers{
		Calls: s.serveRPC, Liveness: s.liveness.Serve, Sidecar: s.Sidecar().serve, Archive: s.archiver.serveArchive,
		MemberAt: s.node.MemberAt, Authorize: s.membership.Authorize, Removed: s.membership.NoteRemoval,
		Recoveries: s.membership.ServeRecoveries, ForeignCall: s.membership.NoteForeignCall, ForeignAnswer: s.membership.AskForRecoveries,
		DataFormat: s.dataFormat,
		Self:       func() (string, format.Position) { return s.storage.Dir.Info().Cluster, s.membership.MemberUntil() },
	})
	s.applier.log = s.storage.Log
}

func (s *Store) openRaft() (err error) {
	conf := raftConfig(s.cfg, s.log)
	conf.HeartbeatTimeout, conf.ElectionTimeout = membership.DisabledTimeout, membership.DisabledTimeout // until it is admitted
	defer func() {
		why := recover()
		switch u, ok := why.(unreadable); {
		case ok:
			err = u.error
		case why != nil:
			panic(why)
		}
	}()
	votes := election.Votes{Votes: s.storage.Files.Votes, Disk: s.storage, Coordinator: s.election, Stop: s.stop}
	transport := election.Transport{Transport: s.transport, Coordinator: s.election}
	end, err := s.raftLog.End()
	if err != nil {
		return fmt.Errorf("raftstore: start raft: %w", err)
	}
	s.node.Raft, err = raft.NewRaft(conf, s.applier, s.raftLog, votes, s.storage.Snapshots.OnlyLatest(), transport)
	if err != nil {
		return cmp.Or(s.applier.whyHalted(), fmt.Errorf("raftstore: start raft: %w", errors.Join(err, s.applier.restoreErr)))
	}
	s.storage.Dir.Retrier.Start(s.log, s.node.Stopped) // not earlier, or Open would wait for the disk without a limit
	base := format.Position{Term: s.applier.appliedTerm.get(), Index: s.applier.applied.get()}
	s.node.SetPosition(end.Max(base))
	s.inbox = workaround.NewInbox(s.transport, s.raftLog, s.storage.Snapshots, base)
	s.reporter.checkRaft()
	return nil
}

// unreadable is the panic value that carries a disk error out of NewRaft.
type unreadable struct{ error }

// maxReadAhead is how many bytes of the log raft reads for one message.
const maxReadAhead = 64 << 20

func raftConfig(cfg Config, log *slog.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(cfg.NodeID)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = cfg.Profile.Heartbeat, cfg.Profile.Election, cfg.Profile.Lease
	c.CommitTimeout = min(cfg.CommitTimeout, workaround.OfferAfter) // raft refuses less
	// Callers have their own timeouts, so raft's enqueue timeout needn't be exact.
	c.BatchApplyCh = true
	c.MaxAppendEntries = max(1, min(c.MaxAppendEntries, maxReadAhead/cfg.MaxCommandBytes))
	// raft would only shut down a leader that removes itself, which makeWay prevents by handing over first.
	c.ShutdownOnRemove = false
	c.TrailingLogs, c.SnapshotThreshold = cfg.TrailingLogs, noSnapshotThreshold // see compact.go
	c.NoLegacyTelemetry = true
	c.Logger = telemetry.RaftLogger(log)
	return c
}

// start begins to serve. Nothing can fail from here on.
func (s *Store) start() {
	s.node.Leadership.OnEpoch = func(ep *raftnode.Epoch) { s.node.Background.Go(func() { s.epochs.confirmLeadership(ep) }) }
	s.node.Raft.RegisterObserver(raft.NewObserver(nil, false, s.epochs.observe))
	s.election.Start()
	s.node.Background.Go(func() { s.inbox.Run(s.succession.refusesElection) })
	s.node.Background.Go(s.node.AwaitFutures)
	s.node.Background.Go(s.raftLog.Run)
	s.node.Background.Go(s.compact)
	s.node.Background.Go(s.converter.convertAfterSwitch)
	s.node.Background.Go(s.reporter.watchSetAside)
	s.node.Background.Go(s.tendDataDir)
	s.node.Background.Go(s.verifier.verifyRegularly)
	s.node.Background.Go(s.succession.watchProgress)
	s.node.Background.Go(s.reporter.watchApply)
	s.node.Background.Go(s.checker.checkRegularly)
	s.node.Background.Go(s.epochs.watchLeadership)
	s.node.Background.Go(s.liveness.Run)
	if s.mux.TLS != nil {
		s.node.Background.Go(s.watchCertificates)
	}
	s.mux.Start()
}
