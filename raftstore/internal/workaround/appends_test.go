package workaround

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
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
