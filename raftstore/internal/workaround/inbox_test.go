package workaround

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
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

// idleNode returns the node n1 among some voters. Its raft never campaigns.
func idleNode(t *testing.T, voters ...raft.ServerID) *raftnode.Node {
	t.Helper()
	return idleNodeWithNonVoters(t, voters, nil)
}

func idleNodeWithNonVoters(t *testing.T, voters, nonVoters []raft.ServerID) *raftnode.Node {
	t.Helper()
	node := raftnode.New("n1", slog.New(slog.DiscardHandler), nil)
	cfg, store := raft.DefaultConfig(), raft.NewInmemStore()
	cfg.LocalID, cfg.LogOutput = "n1", io.Discard
	cfg.HeartbeatTimeout, cfg.ElectionTimeout = time.Hour, time.Hour
	_, transport := raft.NewInmemTransport("n1")
	node.Raft = assert.Must(raft.NewRaft(cfg, new(raft.MockFSM), store, store, raft.NewInmemSnapshotStore(), transport))
	t.Cleanup(func() { assert.NoError(t, node.Raft.Shutdown().Error()) })
	var members raft.Configuration
	for _, id := range voters {
		members.Servers = append(members.Servers, raft.Server{ID: id, Address: raft.ServerAddress(id)})
	}
	for _, id := range nonVoters {
		members.Servers = append(members.Servers, raft.Server{ID: id, Address: raft.ServerAddress(id), Suffrage: raft.Nonvoter})
	}
	assert.NoError(t, node.Raft.BootstrapCluster(members).Error())
	return node
}

// idleInbox returns an inbox whose messages for raft go to the test.
func idleInbox(t *testing.T) *Inbox {
	t.Helper()
	trans := NewTransport(idleNode(t, "n1", "n2"), Config{Stream: make(loopback), Timeout: time.Minute})
	t.Cleanup(func() { trans.Close() })
	in := NewInbox(trans, new(Log), nil)
	in.Attach(trans.node.Raft, format.Position{Term: 1, Index: 7})
	return in
}

// A response would release the connection, from which raft may still be reading.
func TestASnapshotGetsNoResponseFromANodeThatStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, responses := idleInbox(t), make(chan raft.RPCResponse, 1)
		close(in.transport.node.Stopped)
		in.receive(raft.RPC{Command: new(raft.InstallSnapshotRequest), Reader: new(bytes.Buffer), RespChan: responses}, nil)
		assert.Equal(t, "the number of responses", len(responses), 0)
	})
}

func TestARewindIsRepeatedUntilRaftAcceptsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := idleInbox(t)
		go in.rewind(raft.RPCHeader{})
		for _, accepted := range []bool{false, true} {
			rpc := <-in.transport.inbox
			rpc.Respond(&raft.AppendEntriesResponse{Success: accepted}, nil)
			synctest.Wait()
			assert.Equal(t, "whether the marker is gone", in.log.marker.Load() == nil, accepted)
		}
	})
}

func TestALeaderHasPendingWritesOnlyIfEnoughOtherVotersWrite(t *testing.T) {
	ids := []raft.ServerID{"n1", "n2", "n3", "n4", "n5"}
	for _, c := range []struct {
		voters, writers int // of five members; the writers include the leader
		want            bool
	}{{1, 1, false}, {1, 5, false}, {2, 1, false}, {2, 2, true}, {3, 2, false}, {3, 3, true}, {4, 3, false}, {5, 3, false}, {5, 4, true}} {
		synctest.Test(t, func(t *testing.T) {
			l := Log{node: idleNodeWithNonVoters(t, ids[:c.voters], ids[c.voters:]), positionOf: func(id string) format.Position {
				if slices.Contains(ids[:c.writers], raft.ServerID(id)) {
					return format.Position{Term: 2}
				}
				return format.Position{Term: 1}
			}}
			assert.Equal(t, fmt.Sprintf("%+v", c), l.followersHaveQuorum(2), c.want)
		})
	}
}
