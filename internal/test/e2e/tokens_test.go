package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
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
	snapshot := func(args string) {
		t.Helper()
		c.shell(t, "ha-dispatcher cluster snapshot "+args+" --token-file "+file, true)
	}
	steps := commands(t, "Create a token")
	if len(steps) != 2 {
		t.Fatalf("the runbook has %d blocks of commands, want one to create and one to revoke", len(steps))
	}
	c.shell(t, c.forHost(t, 0, steps[0]), true)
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
	out := c.shell(t, "ha-dispatcher cluster snapshot save backup.snap --token-file "+c.operator(t, 0)+"/ci.token", false)
	if !strings.Contains(out, "needs the role 'operate'") {
		t.Errorf("want a backup with the new token to be refused for its role, got:\n%s", out)
	}
	snapshot("save backup.snap")
	c.shell(t, c.forHost(t, 0, steps[1]), true)
	submits("revoked", false)
	snapshot("restore backup.snap --yes")
	submits("restored", true)
}
