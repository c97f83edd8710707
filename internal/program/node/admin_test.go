package node_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

func TestJoinFollowsTheSharedRules(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startHeld(t, 1, nil)
		for addr, want := range map[string]string{c.Nodes[0].Addr: "n1 has the address", "0.0.0.0:7177": "cannot connect to"} {
			if _, err := c.client(c.Leader()).Join(c.Ctx(), "n2", addr, true); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("joining at %s: got %v, want %q", addr, err, want)
			}
		}
	})
}
