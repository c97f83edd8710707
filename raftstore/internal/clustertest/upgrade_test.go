package clustertest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// dispatcherList is a list that raftstore treats like the dispatcher's machine. A command ends with its command set.
type dispatcherList struct{ *List }

var _ commandset.Dispatcher = dispatcherList{}

func newDispatcherList() dispatcherList { return dispatcherList{&List{}} }

func (dispatcherList) Stamp(data []byte, version uint32) []byte { return append(data, byte(version)) }

func (dispatcherList) NewestCommandSet() uint32 { return 9 }

func (dispatcherList) CommandSetOf(command []byte) uint32 { return uint32(command[len(command)-1]) }

func wantFormat(t *testing.T, when, dir string, want int) {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(dir, "node.json"))
	assert.NoError(t, err)
	var info struct{ Format int }
	assert.NoError(t, json.Unmarshal(raw, &info))
	if info.Format != want {
		t.Errorf("%s: %s has format %d, want %d", when, filepath.Base(dir), info.Format, want)
	}
}

func TestAClusterIsFoundedWithTheLowestVersionOfItsPeers(t *testing.T) {
	for _, older := range []string{"n1", "n2", "n3"} {
		t.Run(older, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := storetest.New(t, newDispatcherList, storetest.Options{Tune: func(cfg *raftstore.Config) {
					cfg.Version = 9
					if cfg.NodeID == older {
						cfg.Version = 8
					}
				}})
				c.Leader().Propose([]byte("first"))
				c.Same()
				for _, n := range c.Nodes {
					if got := n.Store().MinVersion(); got != 8 || n.Store().Err() != nil {
						t.Errorf("%s uses version %d, want 8; error: %v", n.ID, got, n.Store().Err())
					}
					wantFormat(t, "after founding", n.Dir, 2)
				}
			})
		})
	}
}

func TestTheVersionOfAnotherProgramDoesNotRaiseTheFormat(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Version = 12 }})
		n := c.Leader()
		n.Propose([]byte("first"))
		n.Stop()
		assert.NoError(t, raftstore.RecoverPeers(n.Dir, "", &List{}, []raftstore.Peer{{ID: n.ID, Addr: n.Addr}}))
		wantFormat(t, "with version 12", n.Dir, 2)
	})
}

// A follower stores entries before it applies them. Here it dies in between, so it never applies the new command set.
func TestTheFormatRisesBeforeDataOfTheNewCommandSetIsStored(t *testing.T) {
	for _, by := range []string{"command", "restore", "recovery"} {
		t.Run(by, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) { raiseFormatOfSlowFollower(t, by) })
		})
	}
}

func raiseFormatOfSlowFollower(t *testing.T, by string) {
	versions := map[string]uint32{"n1": 9, "n2": 9, "n3": 8}
	stuck := make(chan struct{})
	resume := sync.OnceFunc(func() { close(stuck) })
	defer resume()
	c := storetest.New(t, newDispatcherList, storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.Version = versions[cfg.NodeID]
		if cfg.NodeID == "n2" {
			cfg.Hooks.BeforeApply = func(raftstore.Entry) { <-stuck }
		}
	}})
	leader := c.Nodes[0]
	slow, held := c.Nodes[1], c.Nodes[2]
	awaitLog := func() {
		c.Until("n2 to store the log", func() bool { return slow.Store().Status().LastIndex == leader.Store().Status().LastIndex })
	}
	c.Leader()
	leader.Lead()
	leader.Propose([]byte("old"))
	held.Crash()
	versions[held.ID] = 9
	held.Start()
	c.Until("command set 9", func() bool { return leader.Store().MinVersion() == 9 })
	wantFormat(t, "with command set 9", leader.Dir, 3)
	awaitLog()
	wantFormat(t, "before the node knows that the set is committed", slow.Dir, 2)

	switch by {
	case "command":
		leader.Propose([]byte("new"))
	case "restore":
		var archive bytes.Buffer
		assert.NoError(t, leader.Store().SaveSnapshot(c.Ctx(), &archive))
		assert.NoError(t, leader.Store().RestoreSnapshot(c.Ctx(), &archive))
	}
	awaitLog()
	afterCrash := filepath.Join(t.TempDir(), slow.ID)
	assert.NoError(t, os.CopyFS(afterCrash, os.DirFS(slow.Dir)))
	if by == "recovery" { // it commits the whole log
		assert.NoError(t, raftstore.RecoverPeers(afterCrash, "", newDispatcherList(), []raftstore.Peer{{ID: slow.ID, Addr: slow.Addr}}))
	}
	wantFormat(t, "after the "+by, afterCrash, 3)

	resume()
	slow.Crash()
	slow.Start()
	c.Same()
}

func TestNodesThatJoinOrAreRepairedGetTheFormatOfTheirCluster(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := storetest.New(t, newDispatcherList, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Version = 9 }})
		wantFormat(t, "after founding", c.Leader().Dir, 3)
		n := c.Add()
		wantFormat(t, "before joining", n.Dir, 2)
		assert.NoError(t, c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: n.ID, Addr: n.Addr}, false))
		c.Leader().Propose([]byte("first"))
		c.Same()
		wantFormat(t, "after joining", n.Dir, 3)
		n.Crash()
		assert.NoError(t, raftstore.Repair(n.Dir, n.ID))
		wantFormat(t, "after a repair", n.Dir, 3)
	})
}

type summingNode = storetest.Node[*raftstore.Replicated[int, int, int]]

// switching is a cluster whose nodes each have their own Config.DataFormat.
type switching struct {
	*storetest.Cluster[*raftstore.Replicated[int, int, int]]
	t           *testing.T
	wanted      map[string]uint32
	noSnapshots sync.Map // of the ids of nodes that cannot write any
}

// foundWith returns a cluster with the sum 1.
func foundWith(t *testing.T, formats ...uint32) *switching {
	c := &switching{t: t, wanted: map[string]uint32{}}
	for i, f := range formats {
		c.wanted[fmt.Sprint("n", i+1)] = f
	}
	c.Cluster = storetest.Replicate(t, AddToSum, LAN(storetest.Options{Nodes: len(formats), Tune: c.tune}))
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
		assert.ErrorIs(c.t, fmt.Sprintf("reading node.json in data format %v", format), err, nil)
		if bytes.Contains(info, []byte(`"format":4`)) != (format == 2) {
			c.t.Fatalf("node.json in data format %v: got %s, want format 4 there exactly in data format 2", format, info)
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
	s, err := raftstore.Open(c.Ctx(), n.Config(), &List{})
	assert.NoError(c.t, err)
	c.t.Cleanup(s.Crash)
	return s
}

func TestANewClusterGetsTheDataFormatThatAllFoundersAccept(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		foundWith(t, 0, 2, 0).want(2, "")
		foundWith(t, 0, 0, 1).want(1, "")
		foundWith(t, 1, 2, 2).want(1, "n1 does not ask")

		custom := VirtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.DataFormat = 2 }}).Leader()
		st := custom.Store().Status()
		assert.Equal(t, "the data format of another machine", st.DataFormat, 1)
		assert.Equal(t, "what the data format of another machine waits for", st.DataFormatWaiting, "")
		cfg := custom.Config()
		cfg.DataFormat = 3
		if cfg.Check() == nil {
			t.Error("format 3 is accepted")
		}
	})
}

func TestASwitchOfDataFormatsSaysWhatItWaitsFor(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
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
	InVirtualTime(t, func(t *testing.T) {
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
	InVirtualTime(t, func(t *testing.T) {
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
	InVirtualTime(t, func(t *testing.T) {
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
	InVirtualTime(t, func(t *testing.T) {
		one, two := foundWith(t, 1), foundWith(t, 2)
		var state, copied, exported bytes.Buffer
		meta, err := raftstore.ReadArchive(two.save(), &state, "", "")
		assert.NoError(t, errors.Join(err, raftstore.WriteArchive(&copied, meta, &state)))
		n := two.Nodes[0]
		assert.NoError(t, n.Store().RestoreSnapshot(two.Ctx(), one.save()))
		n.Stop()
		assert.NoError(t, raftstore.ExportSnapshot(n.Dir, "", "", raftstore.MachineFor(n.Config(), AddToSum), &exported))
		one.wantText(one.save().String()[:8], "RSARCH\x00\x01")
		for _, archive := range []*bytes.Buffer{&copied, &exported} {
			one.wantText(archive.String()[:8], "RSARCH\x00\x02")
			one.wantText(one.Leader().Store().RestoreSnapshot(one.Ctx(), archive), "Config.DataFormat 2")
		}
		assert.ErrorIs(t, "format 3", raftstore.WriteArchive(&copied, raftstore.ArchiveMeta{DataFormat: 3}, &state), raftstore.ErrWrongVersion)
	})
}

func TestARecoveryDoesNotUndoASwitchOfDataFormats(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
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
			assert.NoError(t, raftstore.RecoverPeers(n.Dir, "", raftstore.MachineFor(n.Config(), AddToSum), n.Config().Peers[2:]))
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

func TestANodeOfAnOlderReleaseCannotJoin(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			if cfg.Version = 2; cfg.NodeID == "n4" {
				cfg.Version = 1
			}
		}})
		c.Leader()
		c.Until("the commands of version 2", func() bool { return c.Leader().Store().Status().MinVersion == 2 })
		old := c.Add()
		err := c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: old.ID, Addr: old.Addr}, true)
		if !errors.Is(err, raftstore.ErrTooOld) {
			t.Errorf("join: %v", err)
		}
		if _, in := member(c.Leader(), old.ID); in {
			t.Error("it is a member")
		}
		// The first release ends connections that it doesn't know.
		first, err := c.Network.Node("n5").Listen("n5")
		if err != nil {
			t.Fatal(err)
		}
		defer first.Close()
		go func() {
			for {
				conn, err := first.Accept()
				if err != nil {
					return
				}
				conn.Read(make([]byte, 1024))
				conn.Close()
			}
		}()
		if err := c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: "n5", Addr: "n5"}, true); !errors.Is(err, raftstore.ErrTooOld) {
			t.Errorf("join: %v", err)
		}
	})
}

// A node is rolled back that was away when the others began to use new commands.
func TestARolledBackNodeSaysThatItIsTooOld(t *testing.T) {
	for _, by := range []string{"log", "snapshot"} {
		t.Run(by, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				var version atomic.Uint32
				var full atomic.Pointer[string] // the node that stores no log
				version.Store(1)
				c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
					cfg.Version = version.Load()
					disk := cfg.Hooks.Disk
					cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
						if id := full.Load(); id != nil && *id == cfg.NodeID && op.Kind != "stable" {
							return errors.New("the disk is full")
						}
						return disk(op, write)
					}
					if by == "snapshot" {
						cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.SnapshotInterval = 20, 1, 20e6
					}
				}})
				c.Leader()
				c.Same()
				back := c.Others(c.Leader())[0]
				back.Crash()
				version.Store(2)
				for _, n := range c.Running() {
					n.Stop()
					n.Start()
				}
				// The others see it with the new release, but it can't store that they use new commands.
				full.Store(&back.ID)
				back.Start()
				c.Until("the commands of version 2", func() bool { return c.Leader().Store().Status().MinVersion == 2 })
				back.Crash()
				full.Store(nil)
				for i := range 100 {
					c.Leader().Propose(fmt.Append(nil, i))
				}
				version.Store(1)
				for range 2 { // the second time, it has what it can't read
					s, err := raftstore.Open(t.Context(), back.Config(), &List{})
					if err == nil {
						<-s.Failed()
						err = s.Err()
						s.Crash()
					}
					if !errors.Is(err, raftstore.ErrTooOld) {
						t.Error(err)
					}
				}
			})
		})
	}
}

//nolint:staticcheck // the deprecated names must keep working
func TestInitWithAndEmbedStillWork(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		type counts map[string]int
		count := func(s *counts, name string) (int, error) {
			(*s)[name]++ // panics unless the map has been created
			return (*s)[name], nil
		}
		create := raftstore.InitWith(func(s *counts) {
			if *s == nil {
				*s = counts{}
			}
		})
		var node *raftstore.Replicated[counts, string, int]
		open := func(ctx context.Context, cfg raftstore.Config) (p storetest.Process[*versionEcho], err error) {
			p.Inside = &versionEcho{version: 8}
			cfg.Init = create
			cfg.Conversions = []raftstore.Conversion{raftstore.Embed(p.Inside), raftstore.Embed("not a machine")}
			if node, err = raftstore.Replicate(ctx, cfg, count); err == nil {
				p.Store = node.Store
			}
			return p, err
		}
		c := storetest.Start(t, open, storetest.Options{Nodes: 1})
		n := c.Leader()
		if got, err := node.Do(c.Ctx(), "a"); got != 1 || err != nil {
			t.Fatalf("Do returned %d, %v; want 1", got, err)
		}
		if got, err := node.Propose(c.Ctx(), n.Inside().host.Wrap([]byte{1})); string(got) != "\x08" || err != nil {
			t.Fatalf("the embedded machine returned %v, %v; want its command set", got, err)
		}
		n.Crash()
		machine := raftstore.MachineOf(count, create, raftstore.Embed(&versionEcho{version: 8}))
		assert.ErrorIs(t, "export", raftstore.ExportSnapshot(n.Dir, "", "", machine, io.Discard), nil)
	})
}

//nolint:staticcheck // the deprecated names must keep working
func TestReplicateRefusesAnInitThatCannotWork(t *testing.T) {
	nothing := func(*int) {}
	for name, cfg := range map[string]raftstore.Config{
		"another state": {Init: raftstore.InitWith((*tallies).init)},
		"a conversion":  {Init: raftstore.Convert(func(string) int { return 0 })},
		"two":           {Init: raftstore.InitWith(nothing), Conversions: []raftstore.Conversion{raftstore.InitWith(nothing)}},
		"with Setup":    {Init: raftstore.InitWith(nothing), Setup: raftstore.SetupWith(nothing)},
	} {
		if got := refusalOf[int, int](t, cfg); !strings.Contains(got, "Config.Init must be the only initializer") {
			t.Errorf("%s: got %q, want a refusal", name, got)
		}
	}
}
