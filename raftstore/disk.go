package raftstore

import (
	"fmt"
	"log/slog"
	"time"
)

// diskConfig has the settings of raftstore.Config that concern the disk.
type diskConfig struct {
	DataDir, NodeID string
	Version         uint32
	Keys            *keyring
	LogStore        logKind
	SnapshotRetain  int
	DiskDeadline    time.Duration
	Logger          *slog.Logger
	Hook            diskHook

	OnAppend  func(took time.Duration)
	OnStall   func()      // an append has missed its deadline
	OnFailure func(error) // an append has failed, and raft is about to learn of it
	OnDamage  func(error) // stops the node and doesn't return
}

// writeOp is a raftstore.DiskOp.
type writeOp struct {
	Kind    string
	Entries int
}

// diskHook lets tests wrap each write. It may be nil.
type diskHook func(op writeOp, write func() error) error

// disk runs a write through the hook.
func (h diskHook) disk(op writeOp, write func() error) error {
	if h == nil {
		return write()
	}
	return h(op, write)
}

// nodeDisk is everything that a running node keeps on disk.
type nodeDisk struct {
	dir    *dataDir
	log    *watchedLog // the top layer of the log
	files  *storage
	snaps  *snapshotStore
	hooks  diskHook
	logger *slog.Logger
}

// openDisk locks a data directory, checks all of its data, and completes whatever a crash has interrupted.
func openDisk(cfg diskConfig) (_ *nodeDisk, err error) {
	s := &nodeDisk{hooks: cfg.Hook, logger: cfg.Logger}
	if s.dir, err = openDataDir(cfg.DataDir, cfg.NodeID, cfg.Keys); err != nil {
		return nil, err
	}
	if err := s.open(cfg); err != nil {
		_ = s.close(time.Second) // err is the error to report
		return nil, err
	}
	s.files.log.damaged = cfg.OnDamage
	return s, nil
}

func (s *nodeDisk) open(cfg diskConfig) (err error) {
	if v := s.dir.meta.Version; v > cfg.Version {
		return fmt.Errorf("%w: its log needs command version %d, but this release has %d", xErrTooOld, v, cfg.Version)
	}
	if s.snaps, err = s.dir.openSnapshots(cfg); err != nil {
		return err
	}
	if s.files, err = s.dir.openChecked(cfg.LogStore, s.logger); err != nil {
		return err
	}
	if err := s.snaps.renew(s.logger); err != nil {
		return err
	}
	if err := s.checkMemory(); err != nil {
		return err
	}
	s.log = newWatchedLog(&logCache{LogStore: s.files.log}, cfg)
	if err := dropReplaced(s.log, s.snaps); err != nil {
		return fmt.Errorf("raftstore: %w", err)
	}
	return nil
}

// checkMemory detects whether the node has lost everything, or was interrupted
// while founding a cluster.
func (s *nodeDisk) checkMemory() error {
	last, err := s.files.log.LastIndex()
	if err != nil {
		return err
	}
	snaps, err := s.snaps.List()
	if err != nil {
		return fmt.Errorf("raftstore: list snapshots: %w", err)
	}
	switch founding := s.dir.meta.standing() == founder; {
	case founding && last > 0:
		return s.dir.update((*nodeMeta).join)
	case founding:
		return s.files.votes.write(voteRecord{})
	case last == 0 && len(snaps) == 0:
		return s.dir.forget(s.logger, "its log is empty")
	}
	return nil
}

// problem returns why the node cannot write, or "".
func (s *nodeDisk) problem() string {
	if why := s.dir.patience.trouble.Load(); why != nil {
		return *why
	}
	if err := s.log.trouble.Load(); err != nil {
		return "it cannot write its log: " + (*err).Error()
	}
	return ""
}

// close closes the files. If a write hangs for longer than limit, they are closed once it returns.
func (s *nodeDisk) close(limit time.Duration) error {
	if s.log == nil || s.log.close(limit) {
		return s.closeFiles()
	}
	s.logger.Error("raftstore: a write to the log is hung; the files stay open until it returns")
	go func() {
		<-s.log.closed
		if err := s.closeFiles(); err != nil {
			s.logger.Error("raftstore: close", "error", err)
		}
	}()
	return xErrDiskStalled
}

func (s *nodeDisk) closeFiles() error {
	defer s.dir.close()
	if s.files == nil {
		return nil
	}
	return s.files.close()
}
