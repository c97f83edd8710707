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
		if aborted := s.AbortOrWait(); aborted || time.Since(began) != time.Second {
			t.Errorf("AbortOrWait has returned %t after %v, want false after 1s", aborted, time.Since(began))
		}
	})
}

func TestAFollowerThatHangsOrFailsDoesNotStopCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pins
		expect := func(after time.Duration, want uint64) {
			t.Helper()
			time.Sleep(after)
			if got := p.limit(100); got != want {
				t.Errorf("a compaction may reach entry %d, want %d", got, want)
			}
		}
		failed, installed := p.pin(10), p.pin(20)
		p.pin(30)
		expect(time.Minute, 9)
		failed(false)
		installed(true)
		expect(time.Second, 19)
		expect(time.Minute, 29)
		expect(3*time.Minute, 100)
	})
}
