package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// runbook runs the commands in a section of docs/runbooks.md unchanged, block
// by block, on the host of one node. The functions in between perform the
// manual steps from the text.
func (c *cluster) runbook(t *testing.T, section string, host int, between ...func()) (output string) {
	t.Helper()
	for i, commands := range commands(t, section) {
		output += c.onHost(t, host, commands)
		if i < len(between) {
			between[i]()
		}
	}
	return output
}

// commands returns the blocks of commands in a section.
func commands(t *testing.T, section string) (blocks []string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/runbooks.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, found := strings.Cut(string(page), "\n## "+section+"\n")
	text, _, _ = strings.Cut(text, "\n#")
	for i, part := range strings.Split(text, "```\n") {
		if i%2 == 1 {
			blocks = append(blocks, part)
		}
	}
	if !found || len(blocks) == 0 {
		t.Fatalf("no commands under %q", section)
	}
	return blocks
}

// onHost runs commands from the documentation on the host of node i.
func (c *cluster) onHost(t *testing.T, i int, commands string) string {
	t.Helper()
	return c.shell(t, c.forHost(t, i, commands), true)
}

// forHost adapts commands from the documentation to the files of node i.
func (c *cluster) forHost(t *testing.T, i int, commands string) string {
	t.Helper()
	id := c.Info().Nodes[i].ID
	here := append([]string{
		"/var/lib/ha-dispatcher", filepath.Join(c.dir, id),
		"/etc/ha-dispatcher", filepath.Join(c.dir, "etc", id),
		"/usr/local/bin/ha-dispatcher", filepath.Join(c.dir, "bin", id),
	}, c.elsewhere...)
	for k, n := range c.Info().Nodes {
		here = append(here, fmt.Sprintf("host%d:7177", k+1), n.Raft)
	}
	return "cd " + c.operator(t, i) + "\n" + strings.NewReplacer(here...).Replace(commands)
}

// operator returns the working directory of an operator on the host of node i.
func (c *cluster) operator(t *testing.T, i int) string {
	t.Helper()
	dir := filepath.Join(c.dir, "operator", c.Info().Nodes[i].ID)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// shell runs an operator's commands; good is whether they should succeed.
func (c *cluster) shell(t *testing.T, commands string, good bool) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	out, err := c.operate(ctx, binary(t), commands)
	if (err == nil) != good {
		t.Fatalf("commands ended with error %v, want success = %t:\n%s\noutput:\n%s", err, good, commands, out[max(0, len(out)-5000):])
	}
	return out
}

// operate runs an operator's commands, with the program in the PATH.
func (c *cluster) operate(ctx context.Context, program, commands string) (string, error) {
	var servers []string
	for i := range c.nodes() {
		servers = append(servers, c.rest(i))
	}
	cmd := fixture.Command(ctx, "bash", "-euc", commands)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"), "HA_DISPATCHER_SERVERS="+strings.Join(servers, ","))
	if c.ca != "" {
		cmd.Env = append(cmd.Env, "HA_DISPATCHER_CA="+c.ca, "HA_DISPATCHER_TOKEN_FILE="+c.tokens())
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// serve starts a node outside the cluster, and waits until it serves.
func (c *cluster) serve(t *testing.T, id, raft string, more ...string) (stop func()) {
	t.Helper()
	ready := filepath.Join(c.dir, id+".again")
	os.Remove(ready)
	cmd := exec.Command(binary(t), append([]string{
		"serve", "--profile", profile, "--node-id", id, "--data-dir", filepath.Join(c.dir, id), "--port", "0", "--webui-port", "0",
		"--raft-addr", raft, "--master", "mesos://" + address(c.Info().Mesos.URL), "--ready-file", ready,
	}, more...)...)
	log, err := os.OpenFile(c.LogFile(id), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Error(id, "ended with", err)
		}
	})
	t.Cleanup(stop)
	eventually(t, id+" to serve", func() string {
		_, err := os.Stat(ready)
		return text(err)
	})
	return stop
}

// in waits until a driver is in this state.
func (c *cluster) in(t *testing.T, u *user, id, state string) {
	t.Helper()
	eventually(t, id+" to be "+state, func() string {
		d, err := u.driver(t.Context(), c.rest(0), id)
		switch {
		case err != nil:
			return err.Error()
		case d.State != state:
			return "it is " + d.State
		}
		return ""
	})
}

func (c *cluster) allWell(t *testing.T) {
	t.Helper()
	eventually(t, "all to be well", func() string {
		if out := c.shell(t, "ha-dispatcher cluster health && echo all is well || true", true); !strings.Contains(out, "all is well") {
			return out
		}
		return ""
	})
}
