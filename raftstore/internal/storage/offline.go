package storage

import (
	"cmp"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// OfflineStorage is the open data directory of a stopped node. Its data can only be read until MakeWritable is called.
type OfflineStorage struct {
	Dir       *Dir
	Files     *LogFiles
	Snapshots *SnapshotStore
	cfg       Config
}

// OpenOffline opens a data directory without starting its node. keyFile may be empty, and logger nil.
func OpenOffline(dataDir, keyFile string, logger *slog.Logger) (*OfflineStorage, error) {
	logger = cmp.Or(logger, slog.Default())
	keys, err := crypt.ReadKeys(keyFile)
	if err != nil {
		return nil, err
	}
	d, err := OpenDir(dataDir, "", keys)
	if err != nil {
		return nil, err
	}
	s, err := d.read(Config{LogStore: cmp.Or(d.Info().Log, WAL), Logger: logger, SnapshotRetain: 2})
	if err != nil {
		d.Close()
		return nil, err
	}
	if status := d.Info().Status(); status == StatusDataLost || (status == StatusMember && s.Files.missing) {
		logger.Error("raftstore: this node has lost data; another node or a backup may have more", "data_dir", d.Path)
	}
	return s, nil
}

// read checks everything but the log's entries.
func (d *Dir) read(cfg Config) (_ *OfflineStorage, err error) {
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

// checkNoGap makes sure that the latest snapshot covers everything before the log.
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

// MakeWritable checks the log's entries, and only then cleans up after a crash and makes all that it has read durable.
// It replaces Files. format3Since is the argument of Dir.UseFormat3Since.
func (s *OfflineStorage) MakeWritable(format3Since uint32) (err error) {
	if err := s.Files.Check(); err != nil {
		return err
	}
	if err := s.Dir.UseFormat3Since(format3Since); err != nil {
		return err
	}
	if err := s.Snapshots.sweep(tmpSuffix); err != nil {
		return cannotUse(s.Snapshots.dir, err)
	}
	s.Files, err = s.Dir.reopen(s.Files, s.cfg.LogStore, s.cfg.Logger)
	return err
}

// Close releases the directory.
func (s *OfflineStorage) Close() {
	if s.Files != nil {
		s.Files.Close()
	}
	s.Dir.Close()
}

// LogIsSuperseded reports whether the node would empty its log when it starts. Errors are left to the readers, which
// may not need the damaged entry.
func (s *OfflineStorage) LogIsSuperseded() bool {
	replaced, _ := IsSuperseded(s.Files.Log, s.Snapshots)
	return replaced
}

// Offsets returns metadata that has the offsets of the snapshot and the whole log. It passes over damage, because its
// callers may not need the damaged part.
func (s *OfflineStorage) Offsets() *format.Metadata {
	c, next := new(format.Metadata), uint64(1)
	if list, _ := s.Snapshots.List(); len(list) > 0 {
		next = list[0].Index + 1
		if _, state, err := s.Snapshots.open(list[0].ID); err == nil {
			h, _ := format.ReadSnapshotHeader(state) // open has checked it
			c = cmp.Or(h.Metadata, c)
			state.Close()
		}
	}
	if s.LogIsSuperseded() {
		return c
	}
	for last, _ := s.Files.Log.LastIndex(); next <= last; next++ {
		var l raft.Log
		if s.Files.Log.GetLog(next, &l) == nil && l.Type == raft.LogCommand {
			c = c.WithOffsetOf(&l)
		}
	}
	return c
}
