package storage

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// Config holds the settings of raftstore.Config that concern the disk, and the callbacks through which the storage
// reports to the node.
type Config struct {
	DataDir, NodeID string
	Version         uint32 // the highest command set that this node supports
	Keys            *Keyring
	LogStore        LogKind       // a log of the other kind is converted at startup
	SnapshotRetain  int           // how many snapshots to keep
	DiskDeadline    time.Duration // how long an append may take; see DeadlineLog
	Logger          *slog.Logger
	Hook            Hook

	// BeforeWrite is called once the data can be read. If it fails, so does Open, and the data stays as it was found.
	BeforeWrite func(*OfflineStorage) error
	// VersionOf returns a command set that the cluster had committed when the entry was created, or 0.
	VersionOf func(*raft.Log) uint32

	// AdaptiveDeadline makes DiskDeadline a lower bound, which is raised on a disk whose syncs are slow.
	AdaptiveDeadline bool

	OnAppend  func(took time.Duration) // an append has ended, successfully or not
	OnStall   func()                   // an append has missed its deadline
	OnFailure func(error)              // an append has failed, and raft is about to learn of it
	OnDamage  func(error)              // a log entry is unreadable; must stop the node, and not return
	OnGone    func(error)              // one of the node's files has disappeared; must stop the node
}

// WriteOp describes a write to a Hook. It must stay convertible to raftstore.DiskOp.
type WriteOp struct {
	Kind    string // "append", "truncate", "stable", "snapshot" or "remove"
	Entries int    // the number of entries in an append
}

// Hook wraps a write to the disk, so that a test can delay it or make it fail. A nil Hook is valid.
type Hook func(op WriteOp, write func() error) error

// Run passes write to the hook, or calls it directly if h is nil.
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
	Files          *LogFiles    // the lower layers of the log, and the stable store
	Snapshots      *SnapshotStore
	ServiceHistory *ServiceHistory
	Hook           Hook
	OnClose        func() // closes other files in the directory before that is unlocked; may be nil
	logger         *slog.Logger
}

// Open locks a data directory, verifies all of its data, and completes whatever a crash has interrupted. It creates the
// directory if necessary. The log and the snapshots are verified before they are modified, so damaged data stays as it
// was found.
func Open(cfg Config) (_ *Storage, err error) {
	s := &Storage{Hook: cfg.Hook, logger: cfg.Logger}
	if s.Dir, err = OpenDir(cfg.DataDir, cfg.NodeID, cfg.Keys); err != nil {
		return nil, err
	}
	if err := s.open(cfg); err != nil {
		_ = s.Close(time.Second) // err is the error to report
		return nil, err
	}
	s.Files.Log.onDamage = cfg.OnDamage
	return s, nil
}

// open performs the steps of Open that follow the locking of the directory. If it fails, the caller must call Close.
func (s *Storage) open(cfg Config) (err error) {
	if v := s.Dir.meta.Version; v > cfg.Version {
		return fmt.Errorf("%w: its log needs command version %d, but this release has %d", errs.ErrTooOld, v, cfg.Version)
	}
	offline, err := s.Dir.openReadOnly(cfg)
	if err != nil {
		return err
	}
	if err = cfg.BeforeWrite(offline); err == nil {
		err = offline.MakeWritable()
	}
	// Take the files even after an error, so that Close releases them.
	s.Files, s.Snapshots = offline.Files, offline.Snapshots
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
	if s.ServiceHistory, err = s.Dir.openServiceHistory(last); err != nil {
		return err
	}
	s.Dir.presence = newPresenceChecker(s.Dir, s.Files.needed, cfg.OnGone)
	s.Log = s.Dir.upperLayers(s.Files.Log, cfg)
	if err := DropSuperseded(s.Log, s.Snapshots); err != nil {
		return fmt.Errorf("raftstore: %w", err)
	}
	return nil
}

// detectDataLoss reconciles the status in node.json with the data that the node really has.
//
// An interrupted bootstrap counts as complete if its first entry has reached the log. Otherwise, the term that it may
// have left is cleared, so that it can start over. A member with neither a log nor a snapshot has lost its data.
func (s *Storage) detectDataLoss() error {
	last, err := s.Files.Log.LastIndex()
	if err != nil {
		return err
	}
	snaps, err := s.Snapshots.List()
	if err != nil {
		return fmt.Errorf("raftstore: list snapshots: %w", err)
	}
	switch bootstrapping := s.Dir.meta.Status() == StatusBootstrapping; {
	case bootstrapping && last > 0:
		return s.Dir.Update((*NodeInfo).BecomeMember)
	case bootstrapping:
		return s.Files.Stable.write(voteRecord{})
	case last == 0 && len(snaps) == 0:
		return s.Dir.RecordDataLoss(s.logger, "its log is empty; if it stopped right after its admission, it had nothing to lose")
	}
	return nil
}

// Problem describes why the node cannot write to its disk at the moment. It returns "" if no write is failing.
func (s *Storage) Problem() string {
	if problem := s.Dir.Retrier.problem.Load(); problem != nil {
		return *problem
	}
	if err := s.Log.lastError.Load(); err != nil {
		return errs.CannotWritePrefix + (*err).Error()
	}
	return ""
}

// RunStableWrite runs a write to the stable store through the hook, and records its duration in Log.Syncs. It then
// checks that the node's files are still in place, because a vote that the next start cannot find must not be
// acknowledged.
func (s *Storage) RunStableWrite(write func() error) error {
	began := time.Now()
	err := s.Hook.Run(WriteOp{Kind: "stable"}, write)
	if err == nil {
		s.Log.Syncs.record(time.Since(began), boltSyncs)
		err = s.Dir.presence.checkAll()
	}
	return err
}

// Close closes the files and unlocks the directory. If a write to the log or any other call to a file is still running after
// timeout, Close returns errs.ErrDiskStalled, and the files are closed in the background once that call returns.
func (s *Storage) Close(timeout time.Duration) error {
	if s.Log == nil { // Open has failed
		return s.closeFiles()
	}
	result := make(chan error, 1)
	go func() {
		s.Log.close()
		result <- s.closeFiles()
	}()
	select {
	case err := <-result:
		return err
	case <-time.After(timeout):
		s.logger.Error("raftstore: the disk is hung; the files stay open until it responds")
		return errs.ErrDiskStalled
	}
}

// closeFiles closes whatever Open has opened so far, and then unlocks the directory.
func (s *Storage) closeFiles() error {
	defer s.Dir.Close()
	durable.Access(s.Dir.Path)
	if s.OnClose != nil {
		s.OnClose()
	}
	if s.ServiceHistory != nil {
		s.ServiceHistory.close()
	}
	if s.Files == nil {
		return nil
	}
	return s.Files.Close()
}
