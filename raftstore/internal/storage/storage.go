package storage

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Config has the settings of raftstore.Config that concern the disk.
type Config struct {
	DataDir, NodeID string
	Version         uint32
	Keys            *crypt.Keyring
	LogStore        LogKind
	SnapshotRetain  int
	DiskDeadline    time.Duration
	Logger          *slog.Logger
	Hook            Hook

	// Format3Since is the argument of Dir.UseFormat3Since, or 0. It needs VersionOf, which returns a version that
	// the cluster had committed when an entry was created, or 0.
	Format3Since uint32
	VersionOf    func(*raft.Log) uint32

	AdaptiveDeadline bool // DiskDeadline is only a lower bound

	OnAppend  func(took time.Duration)
	OnStall   func()      // an append has missed its deadline
	OnFailure func(error) // an append has failed, and raft is about to learn of it
	OnDamage  func(error) // stops the node and doesn't return
	OnGone    func(error) // stops the node, because its files have disappeared
}

// WriteOp is a raftstore.DiskOp.
type WriteOp struct {
	Kind    string
	Entries int
}

// Hook lets tests wrap each write. It may be nil.
type Hook func(op WriteOp, write func() error) error

// Run runs a write through the hook.
func (h Hook) Run(op WriteOp, write func() error) error {
	if h == nil {
		return write()
	}
	return h(op, write)
}

// Storage is everything that a running node keeps on disk.
type Storage struct {
	Dir            *Dir
	Log            *DeadlineLog // the top layer of the log
	Files          *LogFiles
	Snapshots      *SnapshotStore
	ServiceHistory *ServiceHistory
	Hook           Hook
	logger         *slog.Logger
}

// Open locks a data directory, checks all of its data, and completes whatever a crash has interrupted.
func Open(cfg Config) (_ *Storage, err error) {
	s := &Storage{Hook: cfg.Hook, logger: cfg.Logger}
	if s.Dir, err = OpenDir(cfg.DataDir, cfg.NodeID, cfg.Keys); err != nil {
		return nil, err
	}
	if err := s.open(cfg); err != nil {
		_ = s.Close(time.Second) // err is the error to report
		return nil, err
	}
	s.Files.Log.damaged = cfg.OnDamage
	return s, nil
}

func (s *Storage) open(cfg Config) (err error) {
	if v := s.Dir.meta.Version; v > cfg.Version {
		return fmt.Errorf("%w: its log needs command version %d, but this release has %d", errs.ErrTooOld, v, cfg.Version)
	}
	found, err := s.Dir.read(cfg)
	if err != nil {
		return err
	}
	err = found.MakeWritable(cfg.Format3Since)
	s.Files, s.Snapshots = found.Files, found.Snapshots
	if err != nil {
		return err
	}
	if err := s.Snapshots.reencrypt(s.logger); err != nil {
		return err
	}
	if err := s.detectDataLoss(); err != nil {
		return err
	}
	last, err := s.Files.Log.LastIndex()
	if err != nil {
		return err
	}
	if s.ServiceHistory, err = s.Dir.openServed(last); err != nil {
		return err
	}
	s.Dir.presence = newPresence(s.Dir, s.Files.needed, cfg.OnGone)
	s.Log = s.Dir.upperLayers(s.Files.Log, cfg)
	if err := DropSuperseded(s.Log, s.Snapshots); err != nil {
		return fmt.Errorf("raftstore: %w", err)
	}
	return nil
}

// detectDataLoss detects whether the node has lost everything, or was interrupted
// while founding a cluster.
func (s *Storage) detectDataLoss() error {
	last, err := s.Files.Log.LastIndex()
	if err != nil {
		return err
	}
	snaps, err := s.Snapshots.List()
	if err != nil {
		return fmt.Errorf("raftstore: list snapshots: %w", err)
	}
	switch founding := s.Dir.meta.Status() == StatusBootstrapping; {
	case founding && last > 0:
		return s.Dir.Update((*NodeInfo).BecomeMember)
	case founding:
		return s.Files.Stable.write(voteRecord{})
	case last == 0 && len(snaps) == 0:
		return s.Dir.RecordDataLoss(s.logger, "its log is empty; if it stopped right after its admission, it had nothing to lose")
	}
	return nil
}

// Problem returns why the node cannot write, or "".
func (s *Storage) Problem() string {
	if why := s.Dir.Retrier.problem.Load(); why != nil {
		return *why
	}
	if err := s.Log.lastError.Load(); err != nil {
		return errs.CannotWritePrefix + (*err).Error()
	}
	return ""
}

// RunStableWrite runs a write to the votes through the hook, and times it.
func (s *Storage) RunStableWrite(write func() error) error {
	began := time.Now()
	err := s.Hook.Run(WriteOp{Kind: "stable"}, write)
	if err == nil {
		s.Log.Syncs.record(time.Since(began), boltSyncs)
		err = s.Dir.presence.checkAll()
	}
	return err
}

// Close closes the files. If a write hangs for longer than limit, they are closed once it returns.
func (s *Storage) Close(limit time.Duration) error {
	if s.Log == nil || s.Log.close(limit) {
		return s.closeFiles()
	}
	s.logger.Error("raftstore: a write to the log is hung; the files stay open until it returns")
	go func() {
		<-s.Log.closed
		if err := s.closeFiles(); err != nil {
			s.logger.Error("raftstore: close", "error", err)
		}
	}()
	return errs.ErrDiskStalled
}

func (s *Storage) closeFiles() error {
	defer s.Dir.Close()
	if s.ServiceHistory != nil {
		s.ServiceHistory.close()
	}
	if s.Files == nil {
		return nil
	}
	return s.Files.Close()
}
