package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

var oldest = fmt.Sprint(commandset.Oldest)

func withHold(cfg node.Config, set string) node.Config {
	if set != "" {
		cfg.Spark = sparkconf.New(map[string]string{sparkconf.HoldCommandSet.Name: set})
	}
	return cfg
}

func wantHoldNamed(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil || strings.Count(err.Error(), sparkconf.HoldCommandSet.Name) != 1 {
		t.Errorf("%s: got %v, want an error that names the property once", what, err)
	}
}

func TestAHoldMustBeACommandSetThatThisReleaseCanKeep(t *testing.T) {
	t.Parallel()
	for _, set := range []string{" ", "0.5.0", "true", "-1", "0", "11", fmt.Sprint(fsm.CommandVersion + 1), "4294967304"} {
		wantHoldNamed(t, "the value "+set, withHold(single(t), set).Check())
	}
	assert.ErrorContains(t, withHold(single(t), "11").Check(), "finish the upgrade to that release first")
	for set := commandset.Oldest; set <= fsm.CommandVersion; set++ {
		assert.NoError(t, withHold(single(t), fmt.Sprint(set)).Check())
	}
}

// heldCluster has nodes without a Mesos.
type heldCluster struct {
	*storetest.Cluster[*node.Node]
	t       *testing.T
	network *simnet.Process
	holds   map[string]string // by node; read when it starts
}

func startHeld(t *testing.T, nodes int, holds map[string]string) *heldCluster {
	c := &heldCluster{t: t, holds: holds, network: simnet.Loopback(t)}
	c.Cluster = storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (storetest.Process[*node.Node], error) {
		n, err := node.Start(ctx, c.config(cfg))
		if err != nil {
			return storetest.Process[*node.Node]{}, err
		}
		return storetest.Process[*node.Node]{Inside: n, Store: n.Store(), Close: n.Close, Crash: n.Crash}, nil
	}, storetest.Options{Nodes: nodes, Loopback: c.network})
	c.Leader()
	return c
}

func (c *heldCluster) config(cfg raftstore.Config) node.Config {
	held := withHold(single(c.t), c.holds[cfg.NodeID])
	held.Network = c.network
	return held.WithRaft(cfg)
}

func (c *heldCluster) client(n *storetest.Node[*node.Node]) *client.Client {
	cl, err := client.New(client.Config{Servers: []string{n.Inside().RESTURL()}, Dialer: c.network})
	assert.NoError(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

// awaitHolders waits until health warns about a hold on exactly these nodes.
func (c *heldCluster) awaitHolders(want string) {
	c.t.Helper()
	c.Until("warnings about holds on "+want, func() bool {
		cluster, err := c.Leader().Inside().Service().Cluster(c.Ctx())
		assert.NoError(c.t, err)
		var got []string
		for _, n := range cluster.Nodes {
			if strings.Contains(n.Warning, "holds the cluster at command set "+c.holds[n.ID]) {
				got = append(got, n.ID)
			}
		}
		return strings.Join(got, " ") == want
	})
}

// backup returns a backup, and checks its command set.
func (c *heldCluster) backup(want uint32) []byte {
	c.t.Helper()
	var b bytes.Buffer
	assert.NoError(c.t, c.Leader().Inside().WriteBackup(c.Ctx(), &b, false))
	meta, err := raftstore.ReadArchive(bytes.NewReader(b.Bytes()), io.Discard, node.MachineName, "")
	assert.NoError(c.t, err)
	assert.Equal(c.t, "the command set of the backup", meta.Version, want)
	return b.Bytes()
}

func (c *heldCluster) awaitNewestSet() {
	c.t.Helper()
	for _, n := range c.Running() {
		c.Until("the newest command set on "+n.ID, func() bool { return n.Store().MinVersion() == fsm.CommandVersion })
	}
}

func TestOneNodeHoldsTheClusterEvenWhileItIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startHeld(t, 3, map[string]string{"n3": oldest})
		holder := c.Nodes[2]
		c.awaitHolders("n3")
		browser := http.Client{Transport: &http.Transport{DialContext: netutil.DialFunc(c.network, net.Dialer{})}}
		resp, err := browser.Get(c.Nodes[0].Inside().WebURL() + "/cluster")
		assert.NoError(t, err)
		defer resp.Body.Close()
		if page, _ := io.ReadAll(resp.Body); !bytes.Contains(page, []byte("holds the cluster")) {
			t.Errorf("the web UI does not show the hold:\n%s", page)
		}
		c.Until("all states to be compared", func() bool {
			v, err := c.Leader().Store().Verify(c.Ctx())
			return err == nil && v.Members[2].Checksum != "" && v.Members[2].Checksum == v.Members[0].Checksum
		})

		holder.Crash()
		c.Nodes[1].Crash()
		c.Nodes[1].Start()
		c.Try("a backup without the holder", func(ctx context.Context) error { return c.Leader().Inside().WriteBackup(ctx, io.Discard, false) })
		c.awaitHolders("n3")
		assert.NoError(t, os.RemoveAll(holder.Dir))
		holder.Start()
		c.Same()
		c.Nodes[0].Lead()
		backup := c.backup(commandset.Oldest)
		assert.Equal(t, "the command set of the state", c.Leader().Inside().State().CommandSet(), commandset.Oldest)
		wantHoldNamed(t, "a restore by a leader without the hold", c.client(c.Nodes[0]).RestoreSnapshot(c.Ctx(), bytes.NewReader(backup)))

		assert.NoError(t, c.Leader().Store().Remove(c.Ctx(), holder.ID))
		holder.Crash()
		c.awaitNewestSet()
		c.awaitHolders("")
	})
}

// A hold at the release's own set is right after a rollback from the next release, but a mistake in an upgrade to this one.
func TestAHoldThatWouldLetTheDataMoveOnIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		own := fmt.Sprint(fsm.CommandVersion)
		c := startHeld(t, 1, map[string]string{"n1": oldest})
		n := c.Nodes[0]
		n.Stop()
		c.holds["n1"] = own
		err := refused(t, c.config(n.Config()))
		wantHoldNamed(t, "starting", err)
		assert.ErrorContains(t, err, "set it to "+oldest)
		assert.Equal(t, "the exit code", console.ExitCode(err), console.ExitUsage)

		c.holds["n1"] = oldest
		n.Start()
		c.backup(commandset.Oldest)
		n.Stop()
		delete(c.holds, "n1")
		n.Start()
		c.awaitNewestSet()
		n.Stop()
		c.holds["n1"] = own
		n.Start()
		c.backup(fsm.CommandVersion)
	})
}

func TestAHoldLastsThroughARestoreAndARecovery(t *testing.T) {
	t.Parallel()
	for set := uint32(commandset.Oldest); set < fsm.CommandVersion; set++ {
		t.Run(fmt.Sprint(set), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { restoreAndRecoverWithHold(t, set) })
		})
	}
}

func restoreAndRecoverWithHold(t *testing.T, set uint32) {
	c := startHeld(t, 1, map[string]string{"n1": fmt.Sprint(set)})
	n := c.Nodes[0]
	c.awaitHolders("n1")
	old := c.backup(set)
	var newer bytes.Buffer
	meta := raftstore.ArchiveMeta{Machine: node.MachineName, Version: fsm.CommandVersion}
	state := fsm.New().View()
	meta.Size, _ = state.WriteTo(io.Discard)
	assert.NoError(t, raftstore.WriteArchive(&newer, meta, state))
	wantHoldNamed(t, "restoring a newer backup", c.client(n).RestoreSnapshot(c.Ctx(), &newer))
	assert.ErrorContains(t, c.client(n).RestoreSnapshot(c.Ctx(), bytes.NewReader(old)), "--allow-unpaused")
	assert.NoError(t, c.client(n).RestoreAllowingUnpaused(c.Ctx(), bytes.NewReader(old)))

	n.Crash()
	assert.NoError(t, raftstore.RecoverPeers(n.Dir, "", node.EmptyMachine(), []raftstore.Peer{{ID: n.ID, Addr: n.Addr}}))
	info, err := raftstore.Inspect(n.Dir, "")
	assert.NoError(t, err)
	assert.Equal(t, "the command set after a recovery", info.Version, set)
}

func TestANodeWhoseHoldComesTooLateSaysWhatToDo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startHeld(t, 3, map[string]string{"n4": oldest})
		c.awaitNewestSet()
		joiner := c.Add()
		_, err := c.client(c.Leader()).Join(c.Ctx(), joiner.ID, joiner.Addr, true)
		wantHoldNamed(t, "joining", err)
		joiner.Stop()

		late := c.Others(c.Leader())[0]
		late.Crash()
		c.holds[late.ID] = oldest
		err = refused(t, c.config(late.Config()))
		wantHoldNamed(t, "starting", err)
		assert.Equal(t, "the error is ErrTooOld", errors.Is(err, raftstore.ErrTooOld), true)
		delete(c.holds, late.ID)
		late.Start()
		c.Same()

		late.Crash()
		assert.NoError(t, os.RemoveAll(late.Dir))
		empty, err := node.Start(t.Context(), withHold(c.config(late.Config()), oldest))
		assert.NoError(t, err)
		defer empty.Crash()
		c.Until("the node with a new disk to stop", func() bool { return empty.Err() != nil })
		wantHoldNamed(t, "starting with a new disk", empty.Err())
		select {
		case <-empty.Done():
		case <-time.After(time.Minute):
			t.Error("the node keeps serving without its log")
		}
	})
}

func TestAnEmptyNodeOfTheLastReleaseIsReportedAsTooOld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startHeld(t, 3, nil)
		c.awaitNewestSet()
		leader := c.Leader()
		n := c.Others(leader)[0]
		reported := func() api.ClusterNode {
			nodes := assert.Must(leader.Inside().Service().Cluster(c.Ctx())).Nodes
			return nodes[slices.IndexFunc(nodes, func(other api.ClusterNode) bool { return other.ID == n.ID })]
		}
		c.Until("the node to announce its release", func() bool { return reported().Version != "" })
		n.Crash()
		assert.NoError(t, os.RemoveAll(n.Dir))
		cfg := n.Config()
		cfg.Version, cfg.MachineName = commandset.Oldest, node.MachineName
		// The wrapper hides the machine's newest set, so the store does not take its version for a hold.
		old, err := raftstore.Open(t.Context(), cfg, struct{ raftstore.Machine }{node.EmptyMachine()})
		assert.NoError(t, err)
		defer old.Crash()
		time.Sleep(5 * time.Second)
		assert.Contains(t, reported().Problem, "earlier release", "upgrade it")
		assert.Equal(t, "whether it is healthy", reported().Healthy, false)
		assert.Equal(t, "its release", reported().Version, "")

		old.Crash()
		n.Start()
		c.Until("the upgraded node to be healthy", func() bool { return reported().Healthy && reported().Version != "" })
	})
}
