package storage

import (
	"cmp"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// OfflineStorage is the locked data directory of a node that is not running. Offline tools use it, and so does Open in
// its first phase. The data is read-only until MakeWritable is called.
type OfflineStorage struct {
	Dir       *Dir
	Files     *LogFiles
	Snapshots *SnapshotStore
	cfg       Config
}

// OpenOffline opens an existing data directory without starting its node. It does not verify the log's entries; see
// LogFiles.Check. keyFile may be empty, and logger may be nil.
func OpenOffline(dataDir, keyFile string, logger *slog.Logger) (*OfflineStorage, error) {
	logger = cmp.Or(logger, slog.Default())
	keys, err := ReadKeys(keyFile)
	if err != nil {
		return nil, err
	}
	d, err := OpenDir(dataDir, "", keys)
	if err != nil {
		return nil, err
	}
	s, err := d.openReadOnly(Config{LogStore: cmp.Or(d.Info().Log, WAL), Logger: logger, SnapshotRetain: 2})
	if err != nil {
		d.Close()
		return nil, err
	}
	if status := d.Info().Status(); status == StatusDataLost || (status == StatusMember && s.Files.missing) {
		logger.Error("raftstore: this node has lost data; another node or a backup may have more", "data_dir", d.Path)
	}
	return s, nil
}

// openReadOnly opens the snapshots, the log and the stable store, and verifies everything but the log's entries.
func (d *Dir) openReadOnly(cfg Config) (_ *OfflineStorage, err error) {
	s := &OfflineStorage{Dir: d, cfg: cfg}
	if s.Snapshots, err = d.OpenSnapshots(cfg); err != nil {
		return nil, err
	}
	if s.Files, err = d.readLogFiles(cfg.LogStore, cfg.Logger); err != nil {
		return nil, err
	}
	if err := s.checkNoGap(); err != nil {
		_ = s.Files.Close() // err is the error to report
		return nil, err
	}
	return s, nil
}

// checkNoGap returns an error unless the latest snapshot covers all entries before the start of the log.
func (s *OfflineStorage) checkNoGap() error {
	list, listErr := s.Snapshots.List()
	first, err := s.Files.Log.FirstIndex()
	if err := cmp.Or(err, listErr); err != nil {
		return err
	}
	next := uint64(1)
	if len(list) > 0 {
		next = list[0].Index + 1
	}
	if first > next {
		return damage(s.Dir.Path, "the data", fmt.Errorf("neither a snapshot nor the log has the entries %d to %d", next, first-1))
	}
	return nil
}

// MakeWritable prepares the directory for writing, and replaces s.Files. It first verifies the log's entries, so that a
// damaged directory stays as it was found. Only then does it clean up after a crash, and make all that was read
// durable.
func (s *OfflineStorage) MakeWritable() (err error) {
	if err := s.Files.Check(); err != nil {
		return err
	}
	if err := s.Snapshots.sweep(tmpSuffix); err != nil {
		return cannotUse(s.Snapshots.dir, err)
	}
	s.Files, err = s.Dir.reopenWritable(s.Files, s.cfg.LogStore, s.cfg.Logger)
	return err
}

// Close closes the files and unlocks the directory.
func (s *OfflineStorage) Close() {
	if s.Files != nil {
		s.Files.Close()
	}
	s.Dir.Close()
}

// LogIsSuperseded reports whether the node would empty its log when it starts; see IsSuperseded. It ignores errors,
// because the caller may not need the damaged entry, and gets the error when reading it otherwise.
func (s *OfflineStorage) LogIsSuperseded() bool {
	superseded, _ := IsSuperseded(s.Files.Log, s.Snapshots)
	return superseded
}

// Offsets returns metadata with the index offsets of the latest snapshot and of the log after it, for the translation
// to external indexes. Its other fields may be outdated. Damaged data is skipped, because the caller may not need it.
func (s *OfflineStorage) Offsets() *format.Metadata {
	meta, next := new(format.Metadata), uint64(1)
	if list, _ := s.Snapshots.List(); len(list) > 0 {
		next = list[0].Index + 1
		if _, state, err := s.Snapshots.open(list[0].ID); err == nil {
			h, _ := format.ReadSnapshotHeader(state) // open has checked it
			meta = cmp.Or(h.Metadata, meta)
			state.Close()
		}
	}
	if s.LogIsSuperseded() {
		return meta
	}
	for last, _ := s.Files.Log.LastIndex(); next <= last; next++ {
		var l raft.Log
		if s.Files.Log.GetLog(next, &l) == nil && l.Type == raft.LogCommand {
			meta = meta.WithOffsetOf(&l)
		}
	}
	return meta
}
