package storage

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// LatestOnlyStore is the store as raft sees it: without the older snapshots. If raft cannot restore the latest, it would
// fall back on those, and with an empty log it would not notice what is missing.
type LatestOnlyStore struct{ *SnapshotStore }

// OnlyLatest returns the store without its older snapshots.
func (s *SnapshotStore) OnlyLatest() LatestOnlyStore { return LatestOnlyStore{s} }

// unreadablePause precedes each further attempt to read a snapshot that has failed. raft would try again every millisecond, and
// may read the whole file each time.
const unreadablePause = 20 * time.Millisecond

// List returns the latest snapshot, if there is one. It fails if that has disappeared while the node was running.
func (s LatestOnlyStore) List() ([]*raft.SnapshotMeta, error) {
	want := s.latest.Load()
	if spoiled := s.spoiled.Load(); want != nil && spoiled != nil && *spoiled == *want {
		time.Sleep(unreadablePause)
	}
	list, err := s.SnapshotStore.List()
	if err == nil && want != nil && !slices.ContainsFunc(list, func(m *raft.SnapshotMeta) bool { return m.ID == *want }) {
		err = errors.New("it is missing, or its description is damaged")
	}
	if err != nil && want != nil {
		s.reportUnreadable(*want, err)
		return nil, fmt.Errorf("snapshot %s: %w", *want, err)
	}
	return list[:min(len(list), 1)], err
}

// LatestIndex returns the index of the latest snapshot, or 0.
func (s *SnapshotStore) LatestIndex() uint64 {
	if id := s.latest.Load(); id != nil {
		return parseSnapshotID(*id).index
	}
	return 0
}

// noteLatest must be called after a snapshot has been added, and before older ones are removed.
func (s *SnapshotStore) noteLatest() {
	s.naming.Lock()
	defer s.naming.Unlock()
	var latest *string
	if ids, err := s.ids(); err == nil && len(ids) > 0 {
		latest = &ids[0]
	}
	s.latest.Store(latest)
}

// reportUnreadable asks for a new snapshot, unless a later one has replaced this one.
func (s *SnapshotStore) reportUnreadable(id string, why error) {
	if latest := s.latest.Load(); latest == nil || *latest != id {
		return
	}
	s.spoiled.Store(&id)
	select {
	case s.Unreadable <- fmt.Errorf("%s: %w", filepath.Join(s.dir, id), why):
	default:
	}
}
