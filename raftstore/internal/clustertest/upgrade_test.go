package clustertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// dispatcherList is a list that raftstore treats like the dispatcher's machine. A command ends with its command set.
type dispatcherList struct{ *List }

var _ statemachine.Describer = dispatcherList{}

func newDispatcherList() dispatcherList { return dispatcherList{&List{}} }

func (dispatcherList) Stamp(data []byte, version uint32) []byte { return append(data, byte(version)) }

func (dispatcherList) Traits() statemachine.Traits {
	versionOf := func(command []byte) uint32 { return uint32(command[len(command)-1]) }
	return statemachine.Traits{NewestVersion: 9, PausesSince: commandset.ClusterPauseSince, VersionOf: versionOf}
}

// nodeInfo returns the content of node.json.
func nodeInfo(t *testing.T, dir string) (info storage.NodeInfo) {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(dir, "node.json"))
	assert.NoError(t, errors.Join(err, json.Unmarshal(raw, &info)))
	return info
}

// wantSet checks the command set below which a release refuses a directory.
func wantSet(t *testing.T, when, dir string, want uint32) {
	t.Helper()
	if info := nodeInfo(t, dir); info.Version != want || info.Format != 4 {
		t.Errorf("%s: %s has command set %d and format %d, want %d and 4", when, filepath.Base(dir), info.Version, info.Format, want)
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
					wantSet(t, "after founding", n.Dir, 8)
				}
			})
		})
	}
}

// A follower stores entries before it applies them. Here it dies in between, so it never applies the new command set.
func TestACommandSetIsRecordedBeforeItsDataIsStored(t *testing.T) {
	for _, by := range []string{"command", "restore", "recovery"} {
		t.Run(by, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) { raiseSetOfSlowFollower(t, by) })
		})
	}
}

func raiseSetOfSlowFollower(t *testing.T, by string) {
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
	wantSet(t, "with command set 9", leader.Dir, 9)
	awaitLog()
	wantSet(t, "before the node knows that the set is committed", slow.Dir, 8)

	switch by {
	case "command":
		leader.Propose([]byte("new"))
	case "restore":
		var archive bytes.Buffer
		assert.NoError(t, leader.Store().SaveSnapshot(c.Ctx(), &archive))
		assert.NoError(t, leader.Store().RestoreAllowingUnpaused(c.Ctx(), &archive))
	}
	awaitLog()
	afterCrash := filepath.Join(t.TempDir(), slow.ID)
	assert.NoError(t, os.CopyFS(afterCrash, os.DirFS(slow.Dir)))
	if by == "recovery" { // it commits the whole log
		assert.NoError(t, raftstore.RecoverPeers(afterCrash, "", newDispatcherList(), []raftstore.Peer{{ID: slow.ID, Addr: slow.Addr}}))
	}
	wantSet(t, "after the "+by, afterCrash, 9)

	resume()
	slow.Crash()
	slow.Start()
	c.Same()
}

func TestNodesThatJoinOrAreRepairedGetTheCommandSetOfTheirCluster(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := storetest.New(t, newDispatcherList, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Version = 9 }})
		wantSet(t, "after founding", c.Leader().Dir, 9)
		n := c.Add()
		wantSet(t, "before joining", n.Dir, 0)
		assert.NoError(t, c.Leader().Store().Join(c.Ctx(), raftstore.Peer{ID: n.ID, Addr: n.Addr}, false))
		c.Leader().Propose([]byte("first"))
		c.Same()
		wantSet(t, "after joining", n.Dir, 9)
		n.Crash()
		assert.NoError(t, raftstore.Repair(n.Dir, n.ID))
		wantSet(t, "after a repair", n.Dir, 9)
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
	})
}

func TestAnEmptyMemberOfAnOlderReleaseIsLoggedOnce(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var log testutil.LogBuffer
		var version atomic.Uint32
		version.Store(2)
		c := VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.Version, cfg.Logger = version.Load(), slog.New(slog.NewTextHandler(&log, nil))
		}})
		c.Until("the commands of version 2", func() bool { return c.Leader().Store().Status().MinVersion == 2 })
		old := c.Others(c.Leader())[0]
		old.Crash()
		assert.NoError(t, os.RemoveAll(old.Dir))
		version.Store(1)
		old.Start()
		time.Sleep(5 * time.Second)
		assert.Equal(t, "the number of refusals in the log", strings.Count(log.String(), "too old for the cluster"), 1)
		assert.Contains(t, log.String(), old.ID+": raftstore: this release is too old")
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
