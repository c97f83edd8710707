package raftstore_test

import (
	"os"
	"runtime"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// held counts what this process holds: the nodes' connections, goroutines and
// open files.
func held(c *clustertest.Cluster) (h [3]int) {
	for _, n := range c.Running() {
		h[0] += n.Store().Conns()
	}
	h[1] = runtime.NumGoroutine()
	files, _ := os.ReadDir("/dev/fd") // if it cannot be read, the other two must do
	h[2] = len(files)
	return h
}

// Not parallel, because it counts resources of the whole process.
func TestReconnectsLeaveNothingBehind(t *testing.T) {
	testutil.Slow(t)
	const rounds, slack = 40, 30 // raft keeps up to three idle connections to each node
	c := storetest.New(t, func() *clustertest.List { return &clustertest.List{} }, clustertest.Steady(storetest.Options{TCP: true}))
	round := func() {
		c.Nodes[2].Crash() // always the same node, because the others keep what they leak
		c.Nodes[2].Start()
		c.Network.Reset(c.Nodes[0].Addr, c.Nodes[1].Addr)
		for _, n := range c.Nodes {
			n.Propose([]byte("x"))
		}
		clustertest.Connected(t, c)
	}
	for range 3 {
		round()
	}
	before := held(c)
	for range rounds {
		round()
	}
	var after [3]int
	c.Until("the connections to end", func() bool {
		after = held(c)
		return after[0] <= before[0]+slack && after[1] <= before[1]+slack && after[2] <= before[2]+slack
	})
	t.Logf("connections, goroutines, files: %v before, %v after", before, after)
}
