package workaround

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

type emptySnapshot struct{}

func (emptySnapshot) Persist(raft.SnapshotSink) error { return nil }
func (emptySnapshot) Release()                        {}

// Otherwise raft would record the older snapshot after the later one.
func TestALaterSnapshotWaitsUntilRaftHasRecordedAFinishedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := NewSnapshot(emptySnapshot{}), time.Now()
		if err := s.Persist(nil); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, s.Release)
		if failed := s.AbortOrWait(); failed != 0 || time.Since(began) != time.Second {
			t.Errorf("%d snapshots have failed after %v, want none after 1s", failed, time.Since(began))
		}
	})
}
