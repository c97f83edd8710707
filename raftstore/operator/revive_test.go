package operator_test

import (
	"errors"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/operator"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestReviveLetsAReplacedNodeStart(t *testing.T) {
	t.Parallel()
	machine := func() raftstore.Machine { return raftstore.MachineFor(raftstore.Config{}, add) }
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
	cli := operator.NewCLI("sum cluster", raftstore.Config{}, add)
	run(t, cli, 2, "add -yes", "revive", "-data-dir", old.Dir)
	run(t, cli, 1, "stop the node first", "revive", "-data-dir", survivor.Dir, "-yes")
	run(t, cli, 0, "start the node", "revive", "-data-dir", old.Dir, "-yes")
	run(t, cli, 0, "no stop to undo", "revive", "-data-dir", old.Dir, "-yes")
	old.Start()
}
