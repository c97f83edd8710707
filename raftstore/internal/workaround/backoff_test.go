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
