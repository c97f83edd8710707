package clustertest

import (
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAnEmptyNodeNeedsACertificateForItsID(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		ca := storetest.NewAuthority(t)
		wildcard, other := ca.Issue(t.TempDir(), "*.nodes.svc"), ca.Issue(t.TempDir(), "other")
		network := simnet.Loopback(t)
		dirs := []string{t.TempDir(), t.TempDir()}
		open := func(i int, domain string, files *raftstore.TLSConfig) (*raftstore.Store, error) {
			peers := []raftstore.Peer{{ID: "n0" + domain, Addr: "127.0.0.1:7001"}, {ID: "n1" + domain, Addr: "127.0.0.1:7002"}}
			return raftstore.Open(t.Context(), raftstore.Config{
				NodeID: peers[i].ID, DataDir: dirs[i], Peers: peers, TLS: files, Transport: network, Logger: slog.New(slog.DiscardHandler),
			}, &List{})
		}
		for _, domain := range []string{"", ".svc", ".a.nodes.svc", ".NODES.svc"} {
			_, err := open(0, domain, wildcard)
			assert.ErrorContains(t, err, `not for node "n0`+domain+`"; add the id to its DNS names, or give each node`)
		}
		assert.Equal(t, "the files of a node that was refused", len(assert.Must(os.ReadDir(dirs[0]))), 0)

		// A node that has waited for its cluster is still empty.
		first := assert.Must(open(0, ".nodes.svc", wildcard))
		first.Crash()
		_, err := open(0, ".nodes.svc", other)
		assert.ErrorContains(t, err, "the other nodes would reject")

		first = assert.Must(open(0, ".nodes.svc", wildcard))
		second := assert.Must(open(1, ".nodes.svc", wildcard))
		defer second.Crash()
		time.Sleep(3 * time.Second)
		assert.Equal(t, "the voters", votersOf(second), "n0.nodes.svc n1.nodes.svc")

		// A member starts, and can be given the right certificate while it runs.
		first.Crash()
		assert.Must(open(0, ".nodes.svc", other)).Crash()
	})
}
