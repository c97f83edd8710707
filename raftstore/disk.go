package raftstore

import (
	"fmt"
)

// checkMemory detects whether the node has lost everything, or was interrupted
// while founding a cluster.
func (s *Store) checkMemory() error {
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
		return s.dir.forget(s.log, "its log is empty")
	}
	return nil
}
