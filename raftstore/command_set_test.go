package raftstore_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// dispatcherList is a list that raftstore treats like the dispatcher's machine. A command ends with its command set.
type dispatcherList struct{ *list }

var _ commandset.Dispatcher = dispatcherList{}

func newDispatcherList() dispatcherList { return dispatcherList{&list{}} }

func (dispatcherList) Stamp(data []byte, version uint32) []byte { return append(data, byte(version)) }
func (dispatcherList) NewestCommandSet() uint32                 { return 9 }
func (dispatcherList) CommandSetOf(command []byte) uint32       { return uint32(command[len(command)-1]) }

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
			inVirtualTime(t, func(t *testing.T) {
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
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Version = 12 }})
		n := c.Leader()
		n.Propose([]byte("first"))
		n.Stop()
		assert.NoError(t, raftstore.RecoverPeers(n.Dir, "", &list{}, []raftstore.Peer{{ID: n.ID, Addr: n.Addr}}))
		wantFormat(t, "with version 12", n.Dir, 2)
	})
}

// A follower stores entries before it applies them. Here it dies in between, so it never applies the new command set.
func TestTheFormatRisesBeforeDataOfTheNewCommandSetIsStored(t *testing.T) {
	for _, by := range []string{"command", "restore", "recovery"} {
		t.Run(by, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) { raiseFormatOfSlowFollower(t, by) })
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
	inVirtualTime(t, func(t *testing.T) {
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
