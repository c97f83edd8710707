package workaround

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// failingLog cannot append while full.
type failingLog struct {
	*raft.InmemStore
	full bool
}

func (l *failingLog) StoreLogs(logs []*raft.Log) error {
	if l.full {
		return errors.New("no space left on device")
	}
	return l.InmemStore.StoreLogs(logs)
}

type stubFSM struct{ raft.MockFSM }

func (*stubFSM) Restore(io.ReadCloser) error { return nil }

// A follower has replaced the end of its log when its disk is full, so entries are missing that raft
// believes to be there. Messages about older entries must not commit them.
func TestAFollowerCommitsOnlyWhatTheLeaderConfirms(t *testing.T) {
	log := &failingLog{InmemStore: raft.NewInmemStore()}
	addr, follower := raft.NewInmemTransport("follower")
	_, leader := raft.NewInmemTransport("leader")
	leader.Connect(addr, follower)
	conf := raft.DefaultConfig()
	conf.LocalID, conf.LogOutput = "follower", io.Discard
	conf.HeartbeatTimeout, conf.ElectionTimeout = time.Hour, time.Hour
	if err := log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{
		Servers: []raft.Server{{ID: "follower", Address: addr}, {ID: "leader", Address: "leader"}}})}); err != nil {
		t.Fatal(err)
	}
	r, err := raft.NewRaft(conf, &stubFSM{}, log, log, raft.NewInmemSnapshotStore(), follower)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Shutdown().Error() }()
	send := func(term, first, last, commit uint64) bool {
		q := raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("leader"), Addr: []byte("leader")},
			Term: term, PrevLogEntry: first - 1, PrevLogTerm: 1, LeaderCommitIndex: commit}
		for i := first; i <= last; i++ {
			entry := raft.Log{Index: i, Term: 1, Type: raft.LogCommand}
			if i > 7 {
				entry.Term = term
			}
			q.Entries = append(q.Entries, &entry)
		}
		var answer raft.AppendEntriesResponse
		limitAppend(&q)
		if err := leader.AppendEntries("follower", addr, &q, &answer); err != nil {
			t.Fatal(err)
		}
		return answer.Success
	}
	if !send(1, 2, 10, 2) {
		t.Fatal("the first entries were refused")
	}
	log.full = true
	if send(2, 8, 12, 2) {
		t.Fatal("entries were accepted by a full disk")
	}
	log.full = false
	assert.Equal(t, "whether the entries are accepted once the disk has room", send(2, 3, 5, 12), true)
	assert.Equal(t, "the commit index, which only goes as far as is confirmed", r.CommitIndex(), 5)
}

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
		trans.isLeaderInTerm = func(uint64) bool { return true }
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

func TestReplicationIsStuckOnlyWhileItKeepsFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trans := NewTransport(raftnode.New("leader", slog.New(slog.DiscardHandler), nil), Config{Stream: make(loopback), Timeout: time.Minute})
		defer trans.Close()
		trans.recordFailure("n2")
		assert.Equal(t, "stuck after one failure", trans.CannotReplicate("n2"), false)
		time.Sleep(time.Minute)
		trans.recordFailure("n2")
		time.Sleep(2 * time.Minute)
		assert.Equal(t, "stuck while the next attempt may still fail", trans.CannotReplicate("n2"), true)
		time.Sleep(trans.cfg.storeTime())
		assert.Equal(t, "stuck although an attempt makes progress", trans.CannotReplicate("n2"), false)
	})
}
