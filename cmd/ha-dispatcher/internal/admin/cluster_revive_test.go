package admin

import (
	"errors"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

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
