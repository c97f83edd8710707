package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestASoleFounderYieldsToItsOldMembersUnlessItHasWork(t *testing.T) {
	for _, hasWork := range []bool{false, true} {
		t.Run(fmt.Sprint(hasWork), func(t *testing.T) {
			t.Parallel()
			old := storetest.New(t, node.EmptyMachine, storetest.Options{Nodes: 2})
			old.Leader()
			old.Applied()
			for _, n := range old.Nodes {
				n.Crash()
			}
			cfg := single(t)
			cfg.Transport = old.Network.Node("n1")
			n := start(t, cfg)
			wait.Until(t, "the node's own commands", func() bool { return n.State().View().Index() > 0 })
			if hasWork {
				_, err := n.Service().CreateToken(t.Context(), &fsm.Token{Name: "ann", Role: "submit"}, 0)
				assert.NoError(t, err)
			}
			old.Nodes[1].Start()
			wait.Until(t, "a call", func() bool { return strings.Contains(n.Store().Status().Members[0].Warning, "keeps calling") })
			if _, checks := n.Ready(t.Context()); strings.Contains(fmt.Sprint(checks), raftstore.ErrNotAdmitted.Error()) == hasWork {
				t.Errorf("got %v", checks)
			}
		})
	}
}
