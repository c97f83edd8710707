package raftstore

import (
	"errors"
	"math"
	"testing"

	"github.com/hashicorp/raft"
)

// stubbornLog cannot delete while broken.
type stubbornLog struct {
	*raft.InmemStore
	broken bool
}

func (l *stubbornLog) DeleteRange(first, last uint64) error {
	if l.broken {
		return errors.New("I/O error")
	}
	return l.InmemStore.DeleteRange(first, last)
}

// withSnapshot returns a log with the entries 1 to last of term 1, and a snapshot up to entry 5.
func withSnapshot(t *testing.T, last, snapshotTerm uint64) (*raftLog, *stubbornLog) {
	t.Helper()
	disk, snapshots := &stubbornLog{InmemStore: raft.NewInmemStore()}, raft.NewInmemSnapshotStore()
	for i := range last {
		if err := disk.StoreLog(&raft.Log{Index: i + 1, Term: 1}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := snapshots.Create(1, 5, snapshotTerm, raft.Configuration{}, 0, nil); err != nil {
		t.Fatal(err)
	}
	return &raftLog{LogStore: disk, snapshots: snapshots, applied: func() uint64 { return 5 }}, disk
}

func extent(l raft.LogStore) logRange {
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	return logRange{first, last}
}

func TestEntriesThatASnapshotReplacedAreDroppedAtTheStart(t *testing.T) {
	for name, c := range map[string]struct {
		last, snapshotTerm uint64
		want               logRange
	}{
		"the log ends before it":  {3, 1, logRange{}},
		"it disagrees at its end": {5, 2, logRange{}},
		"it disagrees before":     {8, 2, logRange{6, 8}},
		"it agrees":               {8, 1, logRange{1, 8}},
	} {
		log, _ := withSnapshot(t, c.last, c.snapshotTerm)
		if err := log.dropReplaced(math.MaxUint64); err != nil || extent(log) != c.want {
			t.Errorf("%s: %v are left, want %v: %v", name, extent(log), c.want, err)
		}
	}
}

func TestNothingIsAppendedUntilReplacedEntriesAreDropped(t *testing.T) {
	log, disk := withSnapshot(t, 5, 2)
	next := &raft.Log{Index: 6, Term: 2}
	disk.broken = true
	if log.DeleteRange(1, 5) == nil || log.StoreLog(next) == nil || log.StoreLog(next) == nil {
		t.Error("no error from a broken disk")
	}
	disk.broken = false
	if err := log.StoreLog(next); err != nil || extent(log) != (logRange{6, 6}) {
		t.Errorf("the log has %v, want only entry 6: %v", extent(log), err)
	}
}
