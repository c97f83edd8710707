package workaround

import (
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// unreadablePause follows a failure to read a snapshot. raft would try again after OfferAfter, and may read the whole file each time.
const unreadablePause = 20 * time.Millisecond

// PacedSnapshots is a snapshot store whose reads fail slowly.
type PacedSnapshots struct{ raft.SnapshotStore }

// List returns the snapshots.
func (s PacedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	list, err := s.SnapshotStore.List()
	if err != nil {
		time.Sleep(unreadablePause)
	}
	return list, err
}

// Open verifies and opens a snapshot.
func (s PacedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, data, err := s.SnapshotStore.Open(id)
	if err != nil {
		time.Sleep(unreadablePause)
	}
	return meta, data, err
}
