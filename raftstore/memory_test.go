package raftstore

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

func TestCachedEntriesDoNotKeepANodeFull(t *testing.T) {
	withRig(t, func(g *rig) {
		const limit = 1 << 20
		opened := make(chan struct{})
		g.config.Hooks.Memory = func() (_, live int64) {
			select {
			case <-opened:
			default:
				return limit, 0
			}
			for index := range g.node.Raft.LastIndex() {
				if entry := g.storage.Log.Cached(index + 1); entry != nil {
					live += int64(len(entry.Data))
				}
			}
			return limit, live
		}
		g.open()
		close(opened)
		g.awaitOffice()
		g.want("a large command", g.do(string(make([]byte, limit*2/3))), nil)
		time.Sleep(time.Second)
		g.want("the next command", g.do("a"), nil)
	})
}

func TestOnlyAnEarlierReleaseGetsAFullMemoryAsAWarning(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Hooks.Memory = func() (limit, live int64) { return 100, 60 }
		g.open()
		g.awaitOffice()
		for _, upgraded := range []bool{false, true} {
			var reply peerrpc.Reply
			g.want("the poll", (&service{store: g.Store}).Position(&peerrpc.Request{ReadsTrouble: upgraded}, &reply), nil)
			g.must(strings.Contains(reply.Warning, memoryIsFull) != upgraded, "upgraded: %t, but the warning is %q", upgraded, reply.Warning)
		}
	})
}
