package workaround

import (
	"bytes"
	"cmp"
	"io"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

func TestALargeSnapshotThatWasRefusedIsNotRepeatedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trans := NewTransport(raftnode.New("leader", slog.New(slog.DiscardHandler), nil), Config{
			Stream: make(loopback), Timeout: time.Minute, Reconnected: func(string) <-chan struct{} { return nil },
		})
		defer trans.Close()
		go func() {
			rpc := <-trans.NetworkTransport.Consumer()
			_, err := io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{Term: 1}, cmp.Or[error](err, syscall.ENOSPC))
		}()
		began := time.Now()
		q := &raft.InstallSnapshotRequest{Term: 1, Size: 16 << 20}
		err := trans.sendSnapshot(follower{term: 1}, q, new(raft.InstallSnapshotResponse), bytes.NewReader(make([]byte, q.Size)))
		if took := time.Since(began); err == nil || took != 2*time.Second {
			t.Errorf("got %v after %v, want the follower's error after 2s", err, took)
		}
	})
}

// snapshotAt returns a store with an empty snapshot of term 3, whose members have changed at the same index.
func snapshotAt(t *testing.T, index uint64) raft.SnapshotStore {
	store := raft.NewInmemSnapshotStore()
	if _, err := store.Create(1, index, 3, raft.Configuration{}, index, nil); err != nil {
		t.Fatal(err)
	}
	return store
}

// raft takes a success to mean that the follower has the log up to the snapshot that it has asked for.
func TestASnapshotIsRepeatedOnlyWithALaterOneAndItsOwnDescription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trans := NewTransport(raftnode.New("leader", slog.New(slog.DiscardHandler), nil), Config{Stream: make(loopback), Timeout: time.Minute})
		defer trans.Close()
		trans.leads = func(uint64) bool { return true }
		go func() {
			rpc := <-trans.NetworkTransport.Consumer()
			q := rpc.Command.(*raft.InstallSnapshotRequest)
			if q.LastLogIndex != 6 || q.LastLogTerm != 3 || q.ConfigurationIndex != 6 || q.Size != 0 {
				t.Errorf("the follower got %+v, want the description of the snapshot at index 6", q)
			}
			rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
		}()
		for i, store := range []raft.SnapshotStore{raft.NewInmemSnapshotStore(), snapshotAt(t, 4), snapshotAt(t, 6)} {
			trans.cfg.Snapshots = store
			q := raft.InstallSnapshotRequest{Term: 3, LastLogIndex: 5, Size: 1}
			if err := trans.sendLatestSnapshot(follower{}, q, new(raft.InstallSnapshotResponse)); (err == nil) != (i == 2) {
				t.Fatalf("store %d: got the error %v", i, err)
			}
		}
	})
}
