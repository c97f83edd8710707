package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestTheRunbookUndoesARecovery(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	c.ready(t)
	u := newUser(t)
	id, _, err := u.submit(t.Context(), c.rest(0), newJournal(c.dir).runs("before", "0"), "")
	assert.NoError(t, err)
	c.in(t, u, id, "FINISHED")
	for i := range c.nodes() {
		assert.NoError(t, c.Kill(i))
	}
	c.onHost(t, 1, commands(t, "Recover from quorum loss")[0])
	c.restart(t, 1)
	c.serving(t, 1)
	old := []int{0, 2}
	for _, i := range old {
		c.restart(t, i)
		eventually(t, "an old node to stop", func() string {
			if c.Running(i) || !strings.Contains(c.log(t, i), "cluster revive") {
				return "it runs, or has given no advice"
			}
			return ""
		})
	}
	assert.NoError(t, c.Kill(1))
	assert.NoError(t, os.RemoveAll(filepath.Join(c.dir, "n2")))
	for _, i := range old {
		c.onHost(t, i, commands(t, "Undo a recovery")[0])
	}
	for i := range c.nodes() {
		c.restart(t, i)
	}
	eventually(t, "n2 to get the old cluster's data", func() string {
		if all, err := u.drivers(t.Context(), c.rest(1), "stale"); all[id].State != "FINISHED" {
			return "it lacks the driver " + text(err)
		}
		return ""
	})
}
