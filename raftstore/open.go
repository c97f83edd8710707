package raftstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// opener has the steps of Open, which run in this order: openNetwork, storage.Open, connectPackages, connectParts, openRaft
// and start.
type opener struct {
	*Store
	adaptiveDeadline bool // Config.DiskDeadline was left at its default
}

// Open starts a node and returns once it is running. Use WaitLeader to wait until
// the cluster is, too. ctx applies only to opening. The machine must be empty:
// its state comes from the newest snapshot and the log.
//
// Errors: ErrLocked, ErrWrongNode, ErrWrongVersion, ErrTooOld, ErrPeerTooOld, ErrAddrInUse, ErrReplaced, ErrLogicChanged,
// *KeyError, *DamagedError, or a description of what is wrong with cfg.
func Open(ctx context.Context, cfg Config, m Machine) (*Store, error) {
	return openWithTasks(ctx, cfg, m, func(*Store) {})
}

// openWithTasks implements Open. Its last step is startTasks, in which the caller may add goroutines to the node's Background.
func openWithTasks(ctx context.Context, cfg Config, m Machine, startTasks func(*Store)) (_ *Store, err error) {
	defer exportError(&err)
	traits := adapt(m).traits()
	cfg.Version = cmp.Or(cfg.Version, traits.version)
	adaptiveDeadline := cfg.DiskDeadline == 0
	cfg = cfg.withDefaults()
	if err := cmp.Or(cfg.validate(), cfg.checkExposure()); err != nil {
		return nil, err
	}
	if oldest := traits.OldestVersion; cfg.Version < oldest {
		return nil, fmt.Errorf("raftstore: Config.Version is %d, but this machine needs command set %d or later; leave it 0", cfg.Version, oldest)
	}
	keys, err := storage.ReadKeys(cfg.EncryptionKeyFile)
	if err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	cfg.Hooks.memory() // gives the garbage collector its limit before the state is loaded
	s := newStore(cfg, m)
	o := &opener{Store: s, adaptiveDeadline: adaptiveDeadline}

	// If a step fails or the machine panics, undo the earlier steps in reverse order.
	var undo []func()
	defer func() {
		for i := len(undo) - 1; i >= 0; i-- {
			undo[i]()
		}
	}()
	if s.metrics, err = newMetrics(cfg, s.node, s.applier, &s.stalls, &s.memory); err != nil {
		return nil, err
	}
	s.findings.metrics = s.metrics
	s.findings.self = s.cfg.NodeID
	undo = append(undo, func() { s.metrics.unregister() })
	if err = o.openNetwork(); err != nil {
		return nil, err
	}
	listeningSince := time.Now()
	undo = append(undo, func() { s.mux.Close(); s.mux.Wait() })
	if s.storage, err = storage.Open(o.storageConfig(ctx, keys)); err != nil {
		return nil, err
	}
	undo = append(undo, func() { s.storage.Close(time.Second) })
	o.connectPackages(listeningSince)
	undo = append(undo, func() { s.transport.Close() })
	o.connectParts()
	if err = cmp.Or(s.applier.machine.attach(s), s.replay.check(), s.logic.open()); err != nil {
		return nil, err
	}
	// Once raft runs, the node can stop by itself, for example during the replay. The rest of the start counts as background work,
	// so that such a shutdown also waits for the goroutines that have yet to be launched.
	s.node.Background.Enter() // cannot fail, because no shutdown has begun
	if err = o.openRaft(); err != nil {
		return nil, err
	}
	o.start()
	// From here on, goroutines are running, so only a full shutdown can release everything.
	undo = nil
	if err = s.membership.Start(ctx); err == nil {
		startTasks(s)
	}
	s.node.Background.Leave()
	if err != nil {
		s.Crash()
		return nil, err
	}
	return s, nil
}

// newStore returns a store that has neither a port nor files yet. Its callbacks refer to parts that the later steps of Open
// create.
func newStore(cfg Config, m Machine) *Store {
	s := &Store{
		cfg: cfg, log: cfg.Logger.With("node", cfg.NodeID),
		exit: exitState{ended: make(chan struct{}), failed: make(chan struct{})},
	}
	s.stopper = stopper{s}
	s.node = raftnode.New(cfg.NodeID, s.log, func(leader raftnode.Peer) error { return &NotLeaderError{leader.ID, leader.Addr} })
	s.applier = newApplier(m, cfg.Hooks, applierEvents{
		onCommit: s.proposer.announceCommit, onSwitch: s.findings.clearBefore, onHalt: s.stopper.fail,
		onConfig: func() {
			s.liveness.Refresh()
			s.node.Leadership.Notify()
		},
		onMetadata: func(md *format.Metadata) {
			if err := s.membership.PersistMetadata(md); err != nil {
				s.stopper.failAndExit(err)
			}
			s.converter.conversion.wake()
		},
	})
	s.applier.stopping = s.node.Closing
	s.applier.open = s.node.Gate.Ctx
	return s
}

// newIncarnation returns a random value for greeter.incarnation.
func newIncarnation() string {
	var b [12]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// openNetwork opens the node's port. Connections are not served until start.
func (o *opener) openNetwork() (err error) {
	var files *network.TLSFiles
	if o.cfg.TLS != nil {
		if files, err = network.NewTLSFiles(network.TLSPaths(*o.cfg.TLS), o.cfg.NodeID); err != nil {
			return err
		}
		// Check this before the directory is tied to an id that the operator may have to change.
		if needsOthers := len(o.cfg.Peers) > 1 || o.cfg.FindCluster != nil; needsOthers && storage.IsEmpty(o.cfg.DataDir) {
			if err := files.CheckUsable(); err != nil {
				return err
			}
		}
	}
	ln, err := o.cfg.Transport.Listen(o.cfg.BindAddr)
	if err != nil {
		return fmt.Errorf("raftstore: listen on %s: %w", o.cfg.BindAddr, err)
	}
	if o.cfg.needsLocalPeers() {
		ln = netutil.RestrictToOwnUser(ln, o.log, "give the nodes TLS for Raft, or run them as one user")
	}
	o.mux = network.NewMux(network.Config{
		NodeID: o.cfg.NodeID, Listener: ln, AdvertiseAddr: o.cfg.AdvertiseAddr, Dial: o.cfg.Transport.Dial, TLS: files,
		Logger: o.cfg.Logger,
	})
	o.node.Addr, o.cfg.AdvertiseAddr = o.mux.Addr, o.mux.Addr
	return nil
}

// storageConfig returns the storage's settings, and connects its events to the metrics, to stepping down, and to stopping
// the node.
func (o *opener) storageConfig(ctx context.Context, keys *storage.Keyring) storage.Config {
	c := storage.Config{
		DataDir: o.cfg.DataDir, NodeID: o.cfg.NodeID, Version: o.cfg.Version, Keys: keys, LogStore: storage.LogKind(o.cfg.LogStore),
		SnapshotRetain: o.cfg.SnapshotRetain, DiskDeadline: o.cfg.DiskDeadline, AdaptiveDeadline: o.adaptiveDeadline, Logger: o.log,
		BeforeWrite: func(stopped *storage.OfflineStorage) error { return o.checkMembersAtFirstStart(ctx, stopped) },
		VersionOf:   o.applier.versionOf,
		OnAppend:    func(took time.Duration) { o.metrics.diskWrite.Observe(took.Seconds()) },
		OnStall:     o.metrics.diskStalls.Inc, OnFailure: o.campaigner.onDiskFailure, OnDamage: o.stopper.failAndExit, OnGone: o.stopper.fail,
	}
	if hook := o.cfg.Hooks.Disk; hook != nil {
		c.Hook = func(op storage.WriteOp, write func() error) error { return hook(DiskOp(op), write) }
	}
	return c
}

// connectPackages sets up the internal packages that need the port or the files, and connects them to each other. They
// cannot reach the Store, so each gets functions for what it needs from the others. listeningSince is when the port was
// opened.
func (o *opener) connectPackages(listeningSince time.Time) {
	profile := liveness.Timers(o.cfg.Profile)
	o.peers = peerrpc.NewClient(o.node, o.mux, profile.Heartbeat)

	o.election = election.New(o.node, o.peers, election.Config{
		HeartbeatTimeout: profile.Heartbeat, ElectionTimeout: profile.Election, SyncTime: o.storage.Log.Syncs.Expected,
		ShouldDefer: o.campaigner.defersCandidacy,
	})

	monitorCfg := liveness.Config{
		Profile: profile, Hello: o.greeter.hello, OnHello: o.greeter.observeHello, OnPoll: o.election.ObserveLatency,
		Floor:          func() liveness.Floor { return o.floor(o.storage.Dir.Info()) },
		AppendsFailing: func(id string) bool { return o.IsLeader() && o.transport.LastSendFailed(raft.ServerID(id)) },
	}
	if !o.cfg.DisableCrashDetector {
		monitorCfg.OnLeaderCrash = o.campaigner.campaignAfterCrash
	}
	o.liveness = liveness.NewMonitor(o.node, o.mux, o.peers, monitorCfg)

	o.transport = workaround.NewTransport(o.node, workaround.Config{
		Stream: o.mux.StreamLayer(), Log: o.storage.Log, Snapshots: o.storage.Snapshots.OnlyLatest(),
		MaxCommandBytes: o.cfg.MaxCommandBytes,
		Timeout:         max(10*profile.Heartbeat, 2*time.Second), Lease: profile.Lease, CommitTimeout: o.cfg.CommitTimeout,
		OnAck: o.liveness.Positions.Record, PositionOf: o.liveness.Positions.Of,
		Reconnected: o.liveness.Reconnected, Disconnect: o.mux.DisconnectRaft,
	})
	o.raftLog = workaround.NewLog(o.transport, o.storage, o.stopper.failAndExit)
	o.inbox = workaround.NewInbox(o.transport, o.raftLog, o.storage.Snapshots)
	membershipCfg := membership.Config{
		Profile: profile, Version: o.cfg.Version, JoinHelp: o.cfg.JoinHelp, Metadata: o.applier.metadata.Load,
		Applied:          o.applier.applied.get,
		Oldest:           o.applier.traits.oldestVersions(),
		MembersCommitted: o.raftLog.MembersCommitted,
		FindCluster:      o.cfg.FindCluster,
		RaiseTerm:        o.inbox.RaiseTerm,
		ConfirmLeader: func(ctx context.Context) error {
			_, err := o.reader.joinRound(ctx, mayForward)
			return err
		},
		LatestActivity: o.applier.activity.Load, ListeningSince: listeningSince,
		HasUserData: o.applier.hasUserData, Stop: o.stopper.fail, EphemeralPort: strings.HasSuffix(o.cfg.BindAddr, ":0"),
	}
	for _, p := range o.cfg.Peers {
		// Only the peer of a single-node cluster may omit its address.
		membershipCfg.Peers = append(membershipCfg.Peers, raftnode.Peer{ID: p.ID, Addr: cmp.Or(p.Addr, o.node.Addr)})
	}
	o.membership = membership.NewManager(o.node, o.storage, o.mux, o.peers, o.liveness, membershipCfg)

	serveRPC := func(conn net.Conn, _ string) {
		peerrpc.Serve(conn, func(calls *peerrpc.ServerConn) any { return &service{o.Store, calls} })
	}
	o.mux.SetHandlers(network.Handlers{
		RPC: serveRPC, Liveness: o.liveness.Serve, Sidecar: o.Sidecar().serve, Archive: o.archiver.serveArchive,
		MemberAt: o.node.MemberAt, Authorize: o.membership.Authorize, OnRemoved: o.membership.RecordRemoval,
		Recoveries: o.membership.ServeRecoveries, OnForeignCall: o.membership.RecordForeignCall,
		OnForeignResponse: o.membership.AskForRecoveries,
		CheckTarget:       o.liveness.CheckTarget,
		Refusal:           o.liveness.Refusal,
		Self:              func() (string, format.Position) { return o.storage.Dir.Info().Cluster, o.membership.MemberUntil() },
	})
	o.applier.log = o.storage.Log
}

// openRaft starts raft, which restores the latest snapshot into the machine before it returns.
func (o *opener) openRaft() (err error) {
	conf := raftConfig(o.cfg, o.log)
	// The node must not campaign until it is admitted to a cluster. Package membership then sets the real timeouts.
	conf.HeartbeatTimeout, conf.ElectionTimeout = membership.DisabledTimeout, membership.DisabledTimeout
	defer func() { // turns the panic of failAndExit into an error
		recovered := recover()
		switch startupErr, ok := recovered.(startupError); {
		case ok:
			err = startupErr.error
		case recovered != nil:
			panic(recovered)
		}
	}()
	stable := election.StableStore{
		StableStore: o.storage.Files.Stable, Disk: o.storage, Coordinator: o.election, Stop: o.stopper.failAndExit,
	}
	transport := election.Transport{Transport: o.transport, Coordinator: o.election}
	end, err := o.raftLog.LastPosition()
	if err != nil {
		return fmt.Errorf("raftstore: start raft: %w", err)
	}
	o.node.Raft, err = raft.NewRaft(conf, o.applier, o.raftLog, stable, o.storage.Snapshots.OnlyLatest(), transport)
	if err != nil {
		return cmp.Or(o.applier.haltErr(), fmt.Errorf("raftstore: start raft: %w", errors.Join(err, o.applier.restoreErr)))
	}
	// Start retrying failed writes only now, or Open would wait for the disk without a limit.
	o.storage.Dir.Retrier.Start(o.log, o.node.Stopped)
	// So far, the machine has only the snapshot, which may be ahead of the log.
	base := format.Position{Term: o.applier.appliedTerm.get(), Index: o.applier.applied.get()}
	o.node.SetPosition(end.Max(base))
	o.inbox.Attach(o.node.Raft, base)
	o.reporter.checkRaft()
	return nil
}

// startupError is the panic value that carries a disk error out of raft.NewRaft; see stopper.failAndExit.
type startupError struct{ error }

// maxReadAhead limits how many bytes of the log raft reads for one message, if all commands have the maximum size.
const maxReadAhead = 64 << 20

// raftConfig translates a configuration that has its defaults into raft's.
func raftConfig(cfg Config, log *slog.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(cfg.NodeID)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = cfg.Profile.Heartbeat, cfg.Profile.Election, cfg.Profile.Lease
	c.CommitTimeout = min(cfg.CommitTimeout, workaround.RaftCommitTimeout) // raft rejects less than RaftCommitTimeout
	// Buffering raft's queue makes its enqueue timeout inexact, which is fine, because callers have their own timeouts.
	c.BatchApplyCh = true
	c.MaxAppendEntries = max(1, min(c.MaxAppendEntries, maxReadAhead/cfg.MaxCommandBytes))
	// Raft would only shut down a leader that removes itself, and a leader always hands over before it is removed.
	c.ShutdownOnRemove = false
	c.TrailingLogs = cfg.TrailingLogs
	c.SnapshotThreshold = noSnapshotThreshold // see snapshots.go
	c.NoLegacyTelemetry = true
	c.Logger = telemetry.RaftLogger(log)
	return c
}

// start launches the node's background goroutines, and begins to serve connections. It cannot fail.
func (o *opener) start() {
	o.node.Leadership.OnEpoch = func(ep *raftnode.Epoch) { o.node.Background.Go(func() { o.epochs.confirmLeadership(ep) }) }
	o.node.Raft.RegisterObserver(raft.NewObserver(nil, false, o.epochs.observe))
	o.election.Start()
	o.node.Background.Go(func() { o.inbox.Run(o.campaigner.electionObjection) })
	o.node.Background.Go(o.node.RunFutureLoop)
	o.node.Background.Go(o.raftLog.Run)
	o.node.Background.Go(o.compactor.compact)
	o.node.Background.Go(o.converter.convertAfterSwitch)
	o.node.Background.Go(o.reporter.watchSetAside)
	o.node.Background.Go(o.compactor.watchDataDir)
	if o.applier.traits.captureChecksum != nil && o.cfg.VerifyInterval >= 0 {
		o.epochs.startTask(o.verifier.verifyRegularly)
	}
	o.node.Background.Go(o.memory.watch)
	o.node.Background.Go(o.watch.run)
	o.node.Background.Go(o.checker.checkRegularly)
	o.node.Background.Go(o.epochs.watchLeadership)
	o.node.Background.Go(o.liveness.Run)
	o.logic.start()
	if o.mux.TLS != nil {
		o.node.Background.Go(o.certs.watchCertificates)
	}
	o.mux.Start()
}
