package storage

import (
	"cmp"
	"log/slog"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
)

// Stopped is the open data directory of a stopped node.
type Stopped struct {
	Dir       *Dir
	Files     *LogFiles
	Snapshots *SnapshotStore
}

// OpenStopped opens a data directory without starting its node. keyFile may be empty, and logger nil.
func OpenStopped(dataDir, keyFile string, logger *slog.Logger) (*Stopped, error) {
	logger = cmp.Or(logger, slog.Default())
	keys, err := crypt.ReadKeys(keyFile)
	if err != nil {
		return nil, err
	}
	d, err := OpenDir(dataDir, "", keys)
	if err != nil {
		return nil, err
	}
	s := &Stopped{Dir: d}
	if s.Files, err = d.OpenLogFiles(cmp.Or(d.Info().Log, WAL), logger); err != nil {
		d.Close()
		return nil, err
	}
	if s.Snapshots, err = d.OpenSnapshots(Config{Logger: logger, SnapshotRetain: 2}); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Close releases the directory.
func (s *Stopped) Close() {
	s.Files.Close()
	s.Dir.Close()
}

// LogIsReplaced reports whether the node would empty its log when it starts. Errors are left to the readers, which
// may not need the damaged entry.
func (s *Stopped) LogIsReplaced() bool {
	replaced, _ := IsReplaced(s.Files.Log, s.Snapshots)
	return replaced
}
