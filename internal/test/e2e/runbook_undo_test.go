package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// The operator repairs the only survivor instead of recovering it, and starts it before noticing the mistake.
func TestTheRunbookUndoesARepair(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	u, j := newUser(t), newJournal(c.dir)
	id, _, err := u.submit(t.Context(), c.rest(1), j.runs("before", "0"), "")
	assert.NoError(t, err)
	eventually(t, "n2 to know that it has finished", func() string {
		if all, err := u.drivers(t.Context(), c.rest(1), "stale"); all[id].State != "FINISHED" {
			return "not yet " + text(err)
		}
		return ""
	})
	for i := range c.nodes() {
		assert.NoError(t, c.Kill(i))
	}
	c.onHost(t, 1, "mkdir -p /var/lib/ha-dispatcher/files; touch /var/lib/ha-dispatcher/files/linked")
	kept := filepath.Join(c.dir, "n2", "set-aside-1")
	if out := c.runbook(t, "Repair a node", 1); !strings.Contains(out, kept) {
		t.Errorf("the repair does not name %s:\n%s", kept, out)
	}
	c.restart(t, 1)
	c.serving(t, 1)
	assert.NoError(t, c.Kill(1))

	c.runbook(t, "Undo a repair", 1)
	c.runbook(t, "Recover from quorum loss", 1, func() {
		assert.NoError(t, os.RemoveAll(filepath.Join(c.dir, "n1")))
		assert.NoError(t, os.RemoveAll(filepath.Join(c.dir, "n3")))
		for i := range c.nodes() {
			c.restart(t, i)
			c.serving(t, i)
		}
		eventually(t, "the survivor to lead", func() string {
			return text(u.get(t.Context(), c.Info().Nodes[1].WebUI+"/readyz", &struct{}{}))
		})
	})
	c.allWell(t)
	c.in(t, u, id, "FINISHED")
	if out := c.shell(t, "ha-dispatcher cluster health || true", true); !strings.Contains(out, kept) {
		t.Errorf("health does not mention %s:\n%s", kept, out)
	}
}
