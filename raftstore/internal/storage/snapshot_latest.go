package storage

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// This file keeps track of the latest snapshot, which is the only one that raft may use, and reports if it is
// unreadable.

// LatestOnlyStore is the store as raft sees it: without the older snapshots. If raft could not restore the latest one,
// it would fall back on an older one, and with an empty log it would not notice that entries are missing.
type LatestOnlyStore struct{ *SnapshotStore }

// OnlyLatest returns the store without its older snapshots.
func (s *SnapshotStore) OnlyLatest() LatestOnlyStore { return LatestOnlyStore{s} }

// unreadableRetryDelay is the delay before each further attempt to read a snapshot that has failed. raft would retry every
// millisecond, and may read the whole file each time.
const unreadableRetryDelay = 20 * time.Millisecond

// List returns the latest snapshot, if there is one. It fails if that snapshot has disappeared while the node was running.
func (s LatestOnlyStore) List() ([]*raft.SnapshotMeta, error) {
	latestID := s.latestID.Load()
	if unreadable := s.unreadableID.Load(); latestID != nil && unreadable != nil && *unreadable == *latestID {
		time.Sleep(unreadableRetryDelay)
	}
	list, err := s.SnapshotStore.List()
	if err == nil && latestID != nil && !slices.ContainsFunc(list, func(m *raft.SnapshotMeta) bool { return m.ID == *latestID }) {
		err = errors.New("it is missing, or its description is damaged")
	}
	if err != nil && latestID != nil {
		s.reportUnreadable(*latestID, err)
		return nil, fmt.Errorf("snapshot %s: %w", *latestID, err)
	}
	return list[:min(len(list), 1)], err
}

// LatestID returns the ID of the latest snapshot, or "". It never waits for the disk.
func (s *SnapshotStore) LatestID() string {
	if id := s.latestID.Load(); id != nil {
		return *id
	}
	return ""
}

// LatestIndex returns the index of the latest snapshot, or 0.
func (s *SnapshotStore) LatestIndex() uint64 { return parseSnapshotID(s.LatestID()).index }

// refreshLatest updates latestID. It must be called after a snapshot has been added, and before older ones are removed,
// or LatestOnlyStore.List would report the previous snapshot as missing.
func (s *SnapshotStore) refreshLatest() {
	s.namingMu.Lock()
	defer s.namingMu.Unlock()
	var latest *string
	if ids, err := s.ids(); err == nil && len(ids) > 0 {
		latest = &ids[0]
	}
	s.latestID.Store(latest)
}

// reportUnreadable asks for a new snapshot through Unreadable, unless a later snapshot has already replaced id. It
// never blocks.
func (s *SnapshotStore) reportUnreadable(id string, err error) {
	if latest := s.latestID.Load(); latest == nil || *latest != id {
		return
	}
	s.unreadableID.Store(&id)
	select {
	case s.Unreadable <- fmt.Errorf("%s: %w", filepath.Join(s.dir, id), err):
	default:
	}
}

// Delete deletes a snapshot. It must be called before raft starts.
func (s *SnapshotStore) Delete(id string) error {
	defer s.refreshLatest()
	return s.remove(id)
}
