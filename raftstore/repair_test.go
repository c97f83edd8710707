package raftstore_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestAllMembersMentionACopyUntilItIsDeleted(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		c.Leader().Propose([]byte("secret"))
		c.Applied()
		repaired := c.Nodes[0]
		repaired.Stop()
		assert.NoError(t, raftstore.Repair(repaired.Dir, repaired.ID))
		repaired.Start()
		path := filepath.Join(repaired.Dir, "set-aside-1")
		for _, exists := range []bool{true, false} {
			for _, n := range c.Nodes {
				c.Until(n.ID+" to know whether the copy exists", func() bool {
					for _, m := range n.Store().Status().Members {
						if m.ID == repaired.ID {
							return m.Healthy && strings.Contains(m.Warning, path) == exists
						}
					}
					return false
				})
			}
			assert.NoError(t, os.RemoveAll(path))
		}
	})
}
