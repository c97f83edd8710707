package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/dev/devcluster"
)

// An operator creates a token with the one in the file. It works on all nodes, outlives
// them, and ends everywhere when it is revoked.
func TestTheRunbookCreatesAndRevokesATokenOnAllNodes(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	const first = "first-token-0123456789"
	files := filepath.Join(dir, "etc", "n1")
	if err := os.MkdirAll(files, 0o700); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(files, "tokens")
	if err := os.WriteFile(file, []byte("# of the nodes\nadmin:"+first+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := start(t, devcluster.Options{DataDir: dir, NodeArgs: []string{"--auth-tokens", file}})
	c.ready(t)
	submits := func(when string, good bool) {
		t.Helper()
		for i := range c.nodes() {
			if !good { // a node accepts the token until it has heard of the revocation
				c.shell(t, "ha-dispatcher list --server "+c.rest(i), true)
			}
			out := c.shell(t, "ha-dispatcher submit --server "+c.rest(i)+" --token-file "+c.operator(t, 0)+"/ci.token --command date", good)
			if !good && !strings.Contains(out, "revoked") {
				t.Errorf("%s: want node %d to say that the token was revoked, got:\n%s", when, i, out)
			}
		}
	}
	c.runbook(t, "Create a token", 0, func() {
		submits("created", true)
		for i := range c.nodes() {
			if err := c.Kill(i); err != nil {
				t.Fatal(err)
			}
		}
		for i := range c.nodes() {
			c.restart(t, i)
		}
		submits("all nodes restarted", true)
		c.ready(t)
		c.shell(t, "ha-dispatcher cluster snapshot save --token-file "+c.operator(t, 0)+"/ci.token backup.snap", false)
		c.shell(t, "ha-dispatcher cluster snapshot save --token-file "+file+" backup.snap", true)
	})
	submits("revoked", false)
	eventually(t, "a restore that no election interrupts", func() string {
		if out, err := c.operate(t.Context(), binary(t), "ha-dispatcher cluster snapshot restore --token-file "+file+" backup.snap --yes"); err != nil {
			return fmt.Sprint(out, err)
		}
		return ""
	})
	submits("restored", true)
}
