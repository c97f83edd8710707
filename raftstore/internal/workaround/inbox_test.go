package workaround

import (
	"bytes"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

func TestTheDataOfARefusedSnapshotIsNotTakenForAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trans := NewTransport(raftnode.New("n1", slog.New(slog.DiscardHandler), nil), Config{Stream: make(loopback), Timeout: time.Minute})
		defer trans.Close()
		time.AfterFunc(time.Second, func() { (&Inbox{transport: trans}).rejectNext() })
		data := bytes.NewReader(make([]byte, 1<<20))
		q := raft.InstallSnapshotRequest{Size: data.Size()}
		err := trans.NetworkTransport.InstallSnapshot("n1", "n1", &q, new(raft.InstallSnapshotResponse), data)
		if err == nil || err.Error() != errBusy.Error() {
			t.Errorf("got the error %v, want %v", err, errBusy)
		}
	})
}
