package raftstore

import (
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

func TestAChecksumWithoutTheMarshaledTypesIsNotCompared(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n2.play(script{calls: replies{"Checksum": hasChecksum("sum")}}) // like release 0.6.0, it ignores Request.Marshaled
		_, err := g.verifier.askChecksum(g.ctx(), raftnode.Peer(g.n2.Peer), wire.Request{})
		g.want("an ordinary checksum", err, nil)
		_, err = g.verifier.askChecksum(g.ctx(), raftnode.Peer(g.n2.Peer), wire.Request{Marshaled: true})
		if err == nil || !strings.Contains(err.Error(), "VerifyMarshaled") {
			g.t.Errorf("got %v, want the member to be skipped", err)
		}
	})
}
