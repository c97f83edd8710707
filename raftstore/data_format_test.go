package raftstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

type summingNode = storetest.Node[*raftstore.Replicated[int, int, int]]

// switching is a cluster whose nodes each have their own Config.DataFormat.
type switching struct {
	*storetest.Cluster[*raftstore.Replicated[int, int, int]]
	t           *testing.T
	wanted      map[string]uint32
	noSnapshots sync.Map // of the ids of nodes that cannot write any
}

func addToSum(sum *int, n int) (int, error) {
	*sum += n
	return *sum, nil
}

// foundWith returns a cluster with the sum 1.
func foundWith(t *testing.T, formats ...uint32) *switching {
	c := &switching{t: t, wanted: map[string]uint32{}}
	for i, f := range formats {
		c.wanted[fmt.Sprint("n", i+1)] = f
	}
	c.Cluster = storetest.Replicate(t, addToSum, lan(storetest.Options{Nodes: len(formats), Tune: c.tune}))
	c.add(c.Leader(), 1)
	c.Applied()
	return c
}

func (c *switching) tune(cfg *raftstore.Config) {
	cfg.DataFormat = c.wanted[cfg.NodeID]
	disk := cfg.Hooks.Disk
	cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
		if _, full := c.noSnapshots.Load(cfg.NodeID); full && op.Kind == "snapshot" {
			return syscall.ENOSPC
		}
		return disk(op, write)
	}
}

func (c *switching) add(n *summingNode, want int) {
	c.t.Helper()
	if got, err := n.Inside().Do(c.Ctx(), 1); got != want || err != nil {
		c.t.Fatalf("%s: got the sum %d and the error %v, want %d", n.ID, got, err, want)
	}
}

func (c *switching) restart(format uint32, nodes ...*summingNode) {
	for _, n := range nodes {
		n.Crash()
		c.wanted[n.ID] = format
		n.Start()
	}
}

// want checks what all running nodes say after a while.
func (c *switching) want(format uint32, waiting string) {
	c.t.Helper()
	time.Sleep(6 * time.Second)
	for _, n := range c.Running() {
		st := n.Store().Status()
		if st.DataFormat != format || !strings.Contains(st.DataFormatWaiting, waiting) || (waiting == "" && st.DataFormatWaiting != "") {
			c.t.Fatalf("%s has format %d and waits for %q, want %d and %q", n.ID, st.DataFormat, st.DataFormatWaiting, format, waiting)
		}
		info, err := os.ReadFile(filepath.Join(n.Dir, "node.json"))
		if err != nil || bytes.Contains(info, []byte(`"format":4`)) != (format == 2) {
			c.t.Fatalf("in data format %d, node.json has %s (%v)", format, info, err)
		}
	}
}

func (c *switching) wantText(got any, want string) {
	c.t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		c.t.Fatalf("got %v, want %q", got, want)
	}
}

func (c *switching) save() *bytes.Buffer {
	var archive bytes.Buffer
	assert.NoError(c.t, c.Leader().Store().SaveSnapshot(c.Ctx(), &archive))
	return &archive
}

// replaceWithEarlier runs a node that knows only format 1 in place of n.
func (c *switching) replaceWithEarlier(n *summingNode) *raftstore.Store {
	n.Crash()
	assert.NoError(c.t, os.RemoveAll(n.Dir))
	s, err := raftstore.Open(c.Ctx(), n.Config(), &list{})
	assert.NoError(c.t, err)
	c.t.Cleanup(s.Crash)
	return s
}

func TestANewClusterGetsTheDataFormatThatAllFoundersAccept(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		foundWith(t, 0, 2, 0).want(2, "")
		foundWith(t, 0, 0, 1).want(1, "")
		foundWith(t, 1, 2, 2).want(1, "n1 does not ask")

		custom := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.DataFormat = 2 }}).Leader()
		if st := custom.Store().Status(); st.DataFormat != 1 || st.DataFormatWaiting != "" {
			t.Errorf("another machine has %+v", st)
		}
		cfg := custom.Config()
		cfg.DataFormat = 3
		if cfg.Check() == nil {
			t.Error("format 3 is accepted")
		}
	})
}

func TestASwitchOfDataFormatsSaysWhatItWaitsFor(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := foundWith(t, 1, 0, 0)
		n1, n3 := c.Nodes[0], c.Nodes[2]
		c.restart(0, n1)
		c.want(1, "")
		c.restart(2, c.Nodes[1:]...)
		c.want(1, "n1 does not ask")
		c.Nodes[1].Lead()
		n3.Crash() // it has asked, but may come back with an earlier release
		c.restart(2, n1)
		c.want(1, "n3 does not respond")
		c.noSnapshots.Store("n3", true)
		n3.Start()
		c.want(2, "n3 has yet to take a snapshot")
		n3.Crash()
		c.want(2, "n3 does not respond")

		c.restart(1, n3)
		c.wantText(n3.Store().Status().DataFormat, "2")
		time.Sleep(2 * time.Second)
		c.noSnapshots.Clear()
		c.want(2, "")
		if n3.Store().Status().SnapshotAt == 0 {
			t.Error("n3 has no snapshot")
		}
		c.wantText(n1.Store().Status().Members[2].Warning, "cannot go back")
		c.add(n3, 2)
		c.restart(0, c.Nodes...)
		c.want(2, "")
	})
}

func TestANewMemberReplaysNothingInTheOldDataFormat(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := foundWith(t, 1)
		c.restart(2, c.Nodes...)
		c.want(2, "")
		leader, n := c.Leader().Store(), c.Add()
		c.noSnapshots.Store(n.ID, true)
		assert.NoError(t, leader.Join(c.Ctx(), raftstore.Peer{ID: n.ID, Addr: n.Addr}, false))
		c.want(2, "n2 has yet to") // only its admission has told it the format
		if got := n.Store().AppliedIndex(); got != 0 {
			t.Errorf("it has replayed %d entries", got)
		}
		c.noSnapshots.Clear()
		c.add(n, 2)
		c.want(2, "")
	})
}

func TestANodeThatLacksTheDataFormatIsKeptOut(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := foundWith(t, 0, 0, 0)
		leader, n := c.Leader().Store(), c.Add()
		c.replaceWithEarlier(n)
		assert.ErrorIs(t, "the join", leader.Join(c.Ctx(), raftstore.Peer{ID: n.ID, Addr: n.Addr}, true), raftstore.ErrTooOld)

		earlier := c.replaceWithEarlier(c.Nodes[2])
		c.want(2, "")
		c.wantText(leader.Status().Members[2].Problem, "n3 cannot read data format 2")
		c.wantText(earlier.Status().Waiting, "not admitted")
		_, err := earlier.Sidecar().Dial(c.Ctx(), "n1", "n1")
		c.wantText(err, "0.7.0 or later")
		earlier.Crash()
		c.Nodes[2].Start()
		c.add(c.Nodes[2], 2)
	})
}

func TestAJoinDoesNotOvertakeASwitchOfDataFormats(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := foundWith(t, 2, 2, 1)
		leader, n := c.Leader(), c.Add()
		c.replaceWithEarlier(n)
		var switched sync.WaitGroup
		defer switched.Wait()
		leader.Disk.Slow(100 * time.Millisecond)
		switched.Go(func() { c.restart(2, c.Nodes[2]) })
		c.Until("the last hello", func() bool { return strings.Contains(leader.Store().Status().DataFormatWaiting, "all members ask") })
		time.Sleep(time.Millisecond)
		assert.ErrorIs(t, "the join", leader.Store().Join(c.Ctx(), raftstore.Peer{ID: n.ID, Addr: n.Addr}, false), raftstore.ErrTooOld)
	})
}

func TestAnArchiveKeepsItsDataFormat(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		one, two := foundWith(t, 1), foundWith(t, 2)
		var state, copied, exported bytes.Buffer
		meta, err := raftstore.ReadArchive(two.save(), &state, "", "")
		assert.NoError(t, errors.Join(err, raftstore.WriteArchive(&copied, meta, &state)))
		n := two.Nodes[0]
		assert.NoError(t, n.Store().RestoreSnapshot(two.Ctx(), one.save()))
		n.Stop()
		assert.NoError(t, raftstore.ExportSnapshot(n.Dir, "", "", raftstore.MachineFor(n.Config(), addToSum), &exported))
		one.wantText(one.save().String()[:8], "RSARCH\x00\x01")
		for _, archive := range []*bytes.Buffer{&copied, &exported} {
			one.wantText(archive.String()[:8], "RSARCH\x00\x02")
			one.wantText(one.Leader().Store().RestoreSnapshot(one.Ctx(), archive), "Config.DataFormat 2")
		}
		assert.ErrorIs(t, "format 3", raftstore.WriteArchive(&copied, raftstore.ArchiveMeta{DataFormat: 3}, &state), raftstore.ErrWrongVersion)
	})
}

func TestARecoveryDoesNotUndoASwitchOfDataFormats(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := foundWith(t, 2, 2, 2, 2, 1)
		survivors := c.Nodes[2:]
		c.Nodes[2].Disk.Fail(syscall.ENOSPC)
		c.Nodes[3].Disk.Fail(syscall.ENOSPC)
		ahead := c.Nodes[4]
		c.restart(2, ahead)
		c.Until("the switch", func() bool { return ahead.Store().Status().DataFormat == 2 })
		for _, n := range c.Nodes {
			n.Crash()
			n.Disk.Heal()
		}
		for _, n := range survivors {
			assert.NoError(t, raftstore.RecoverPeers(n.Dir, "", raftstore.MachineFor(n.Config(), addToSum), n.Config().Peers[2:]))
		}
		c.restart(0, survivors[:2]...)
		c.want(1, "")
		c.add(survivors[0], 2) // the third node must execute this too, although it is in format 1
		c.restart(0, ahead)
		c.add(ahead, 3)
		c.want(2, "")
		c.Same()
	})
}
