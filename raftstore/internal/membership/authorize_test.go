package membership

import (
	"fmt"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

func TestANodeWithoutAMemberListLetsOnlyItsOwnClusterIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := nodeOfOld(t, false)
		m.node, m.monitor = raftnode.New("n1", slog.New(slog.DiscardHandler), nil), new(liveness.Monitor)
		cfg, store := raft.DefaultConfig(), raft.NewInmemStore()
		cfg.LocalID, cfg.LogOutput = "n1", io.Discard
		_, transport := raft.NewInmemTransport("n1")
		m.node.Raft = assert.Must(raft.NewRaft(cfg, new(raft.MockFSM), store, store, raft.NewInmemSnapshotStore(), transport))
		defer func() { assert.NoError(t, m.node.Raft.Shutdown().Error()) }()
		m.participating.Store(true)
		for _, c := range []struct {
			own    string
			caller network.Caller
			want   error
		}{
			{"old", network.Caller{Cluster: "old", Protocol: network.ProtocolVersion}, nil},
			{"old", network.Caller{Cluster: "other", Protocol: network.ProtocolVersion}, errs.ErrUntrusted},
			{"old", network.Caller{Protocol: network.ProtocolVersion}, errs.ErrUntrusted},
			{"old", network.Caller{Cluster: "old", Protocol: network.ProtocolVersion - 1}, errs.ErrTooOld},
			{"", network.Caller{Protocol: network.ProtocolVersion - 1}, nil}, // an upgrade from before cluster IDs
			{"", network.Caller{Cluster: "other", Protocol: network.ProtocolVersion}, errs.ErrUntrusted},
		} {
			assert.NoError(t, m.dir.Update(func(info *storage.NodeInfo) { info.Cluster = c.own }))
			c.caller.ID = "n2"
			assert.ErrorIs(t, fmt.Sprintf("%+v", c), m.Authorize(c.caller), c.want)
		}
	})
}
