package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Only root can tell whether it works, but it must not fail for others.
func TestRepairAsRootKeepsTheOwnerOfTheFiles(t *testing.T) {
	dir, owner := t.TempDir(), os.Geteuid()
	if owner == 0 {
		owner = 65534
		assert.NoError(t, os.Chown(dir, owner, owner))
	}
	if code, out := command(t, "cluster", "repair", "--offline", dir, "--node-id", "n1"); code != cli.ExitOK {
		t.Fatalf("got exit code %d, want 0:\n%s", code, out)
	}
	st, err := os.Stat(filepath.Join(dir, "node.json"))
	if err != nil || st.Sys().(*syscall.Stat_t).Uid != uint32(owner) {
		t.Errorf("got %+v, %v, want a file owned by %d", st, err, owner)
	}
}

func TestOfflineCommandsRefuseTheDataOfANewerRelease(t *testing.T) {
	n := storetest.New(t, func() replica.Machine { return replica.Machine{State: fsm.New()} },
		storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) { cfg.Version = fsm.CommandVersion + 1 }}).Leader()
	n.Stop()
	for _, args := range [][]string{
		{"cluster", "snapshot", "save", filepath.Join(t.TempDir(), "backup")}, {"cluster", "recover", "--peers", "n1=h:1", "--yes"},
	} {
		code, out := command(t, append(args, "--offline", n.Dir)...)
		if code != cli.ExitFailed || !strings.Contains(out, "use the release that the node runs") {
			t.Errorf("%q: exit code %d and %q, want a refusal", args, code, out)
		}
	}
}

func TestOfflineCommandsChangeNothingUnlessTheyAreComplete(t *testing.T) {
	n := storetest.New(t, func() replica.Machine { return replica.Machine{State: fsm.New()} }, storetest.Options{Nodes: 1}).Leader()
	n.Stop()
	before, err := raftstore.Inspect(n.Dir, "")
	assert.NoError(t, err)
	t.Chdir(n.Dir) // which an empty --offline would mean
	for _, line := range []string{
		"repair --offline .", "repair --node-id n1",
		"recover --offline . --peers n1=h:1", "recover --offline . --yes", "recover --peers n1=h:1 --yes",
	} {
		code, out := command(t, strings.Fields("cluster "+line)...)
		after, err := raftstore.Inspect(n.Dir, "")
		if code != cli.ExitUsage {
			t.Fatalf("%s: got the exit code %d and %q, want the code %d", line, code, out, cli.ExitUsage)
		}
		if after.LastIndex != before.LastIndex {
			t.Fatalf("%s: the node's last index: got %d (error: %v), want %d", line, after.LastIndex, err, before.LastIndex)
		}
	}

	owner := cmp.Or(os.Geteuid(), 65534) // only root can tell whether the owner is kept
	assert.NoError(t, os.Chown(n.Dir, owner, -1))
	code, out := command(t, "cluster", "recover", "--offline", n.Dir, "--peers", "n1=0.0.0.0:1", "--yes")
	if !strings.Contains(out, "cannot connect to 0.0.0.0:1") {
		t.Errorf("got %q, want a warning about the address", out)
	}
	if st, err := os.Stat("node.json"); code != cli.ExitOK || err != nil || st.Sys().(*syscall.Stat_t).Uid != uint32(owner) {
		t.Errorf("the recovery: exit code %d and %q; node.json is %+v, %v, want it owned by %d", code, out, st, err, owner)
	}
}

func TestRecoveringARemovedNodeWarnsOfItsCluster(t *testing.T) {
	dirs := map[bool]string{true: t.TempDir(), false: t.TempDir()} // by whether the node was removed
	synctest.Test(t, func(t *testing.T) {
		c := storetest.New(t, func() replica.Machine { return replica.Machine{State: fsm.New()} },
			storetest.Options{Nodes: 2, Loopback: simnet.Loopback(t)})
		c.Nodes[0].Lead()
		c.Try("the removal", func(ctx context.Context) error { return c.Nodes[0].Store().Remove(ctx, "n2") })
		time.Sleep(time.Second)
		for _, n := range c.Nodes {
			n.Stop()
			assert.NoError(t, os.CopyFS(dirs[n.ID == "n2"], os.DirFS(n.Dir)))
		}
	})
	for removed, dir := range dirs {
		_, out := command(t, "cluster", "recover", "--offline", dir, "--peers", "n1=h:1,n2=h:2", "--yes")
		if strings.Contains(out, "was removed from its cluster") != removed {
			t.Errorf("got %q, want a warning about a removal: %t", out, removed)
		}
	}
}

func TestAnEmptyLogEndsAtItsSnapshot(t *testing.T) {
	for last, want := range map[uint64]string{0: "ends at entry 17 of term 3", 20: "ends at entry 20 of term 3"} {
		if got := describeLog(raftstore.Info{LastIndex: last, LastTerm: 3, SnapshotIndex: 17}); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

func TestARepairKeepsUploadedFilesForTheNodeAndItsCopy(t *testing.T) {
	t.Chdir(t.TempDir())
	owner := cmp.Or(os.Geteuid(), 65534) // only root can tell whether the owner is kept
	assert.NoError(t, errors.Join(os.MkdirAll("disk/files", 0o700), os.Chown("disk", owner, -1), os.Symlink("disk", "data")))
	assert.NoError(t, errors.Join(os.WriteFile("data/votes.db", nil, 0o600), os.WriteFile("data/files/a", nil, 0o600)))
	if code, out := command(t, "cluster", "repair", "--offline", "data", "--node-id", "n1"); code != cli.ExitOK {
		t.Fatalf("got exit code %d, want 0:\n%s", code, out)
	}
	for _, path := range []string{"data/files/a", "data/set-aside-1/files", "data/set-aside-1/files/a", "data/set-aside-1/votes.db"} {
		if st, err := os.Stat(path); err != nil || st.Sys().(*syscall.Stat_t).Uid != uint32(owner) {
			t.Errorf("%s: got %+v, %v, want it owned by %d", path, st, err, owner)
		}
	}
}

func TestReviveLetsAReplacedNodeStart(t *testing.T) {
	machine := node.EmptyMachine
	c := storetest.New(t, machine, storetest.Options{Nodes: 2})
	c.Leader()
	c.Applied()
	old, survivor := c.Nodes[0], c.Nodes[1]
	old.Crash()
	survivor.Crash()
	if err := raftstore.RecoverPeers(survivor.Dir, "", machine(), []raftstore.Peer{{ID: survivor.ID, Addr: survivor.Addr}}); err != nil {
		t.Fatal(err)
	}
	survivor.Start()
	c.Until("the old node to be refused", func() bool {
		store, err := raftstore.Open(t.Context(), old.Config(), machine())
		if err == nil {
			store.Crash()
		}
		return errors.Is(err, raftstore.ErrReplaced)
	})
	if code, out := command(t, "cluster", "revive", "--offline", old.Dir); code != cli.ExitUsage {
		t.Errorf("without --yes: exit code %d and %q", code, out)
	}
	if code, out := command(t, "cluster", "revive", "--offline", old.Dir, "--yes"); code != cli.ExitOK {
		t.Errorf("exit code %d and %q", code, out)
	}
	old.Start()
}

func TestOnlyARecoveryForADrillRetiresTheCopy(t *testing.T) {
	dirs := map[bool]string{true: t.TempDir(), false: t.TempDir()} // by the value of --drill
	synctest.Test(t, func(t *testing.T) {
		c := storetest.New(t, func() replica.Machine { return replica.Machine{State: fsm.New()} },
			storetest.Options{Nodes: 1, Loopback: simnet.Loopback(t)})
		n := c.Leader()
		n.Stop()
		for _, dir := range dirs {
			assert.NoError(t, os.CopyFS(dir, os.DirFS(n.Dir)))
		}
	})
	for drill, dir := range dirs {
		code, out := command(t, "cluster", "recover", "--offline", dir, "--peers", "n1=h:1", "--yes", fmt.Sprint("--drill=", drill))
		assert.Equal(t, "the exit code after\n"+out, code, cli.ExitOK)
		assert.Equal(t, "a warning about the other nodes", strings.Contains(out, "no other node may start"), !drill)
		m := node.EmptyMachine()
		assert.NoError(t, raftstore.ExportSnapshot(dir, "", "", m, io.Discard)) // which replays the data into m
		assert.Equal(t, "retired", m.State.View().Framework().Retired, drill)
		_, members := command(t, "cluster", "members", "--offline", dir)
		assert.Contains(t, members, "h:1")
	}
}
