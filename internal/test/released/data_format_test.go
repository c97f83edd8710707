package released_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
)

// lastWithoutFormats is release 0.6.0.
const lastWithoutFormats = "f0d0a8a"

// mixDataFormats checks that the old release reads everything before a switch, and nothing after it.
func mixDataFormats(t *testing.T, old, current string) {
	t.Parallel()
	t.Run("a new cluster in format 1", func(t *testing.T) {
		c := startCounters(t, current, 1, "format1")
		c.roll(old, 1, "plain", 0, 1, 2)
	})
	t.Run("a rollback after a recovery", func(t *testing.T) {
		c := startCounters(t, current, 1, "format1")
		for i, n := range c.nodes {
			n.kill()
			c.runAs(i, current, "recover", "")
		}
		for i := range c.nodes {
			c.start(i, current, 1, "format1")
		}
		c.count()
		c.roll(old, 1, "plain", 2)
		c.want(2, "save", "saved")
		c.roll(current, 1, "format1", 2)
		wait.Until(t, "equal indexes beyond a trillion", func() bool {
			index := c.ask(2, "stored")
			return len(index) > 12 && index == c.ask(0, "stored")
		})
	})
	t.Run("a new cluster in format 2", func(t *testing.T) {
		c := startCounters(t, current, 1, "plain")
		c.nodes[2].kill()
		c.wantRefused(old, current, "too old for the cluster: log entry")
	})
	t.Run("a switch", func(t *testing.T) {
		c := newCounters(t)
		c.start(0, current, 1, "format2")
		c.start(1, current, 1, "format2")
		c.start(2, old, 1, "plain")
		c.count()
		c.until(0, "format", "[1 n2 does not know data format 2, so upgrade it]")
		c.roll(old, 1, "plain", 0)
		c.roll(current, 1, "format2", 0)
		c.nodes[2].kill()
		c.run(current, "export", "")
		c.run(old, "import", "")
		dir, outdated := filepath.Join(c.dir, "n2"), filepath.Join(c.dir, "outdated")
		c.must(os.CopyFS(outdated, os.DirFS(dir)))

		c.start(2, current, 1, "format2")
		c.count()
		c.until(0, "format", "[2 ]")
		for _, n := range c.nodes { // so that nobody remembers how long the log of n2 was
			n.kill()
		}
		c.wantRefused(old, current, "snapshot header")

		c.must(errors.Join(os.RemoveAll(dir), os.Rename(outdated, dir)))
		c.start(2, old, 1, "plain")
		stored := c.ask(2, "stored")
		c.start(0, current, 1, "format2")
		c.start(1, current, 1, "format2")
		c.want(0, "read", c.sum)
		for _, verb := range []string{"problem", "join"} {
			wait.Until(t, "advice from "+verb, func() bool { return strings.Contains(c.ask(0, verb), "n2 cannot read data format 2") })
		}
		c.want(2, "stored", stored)
		c.nodes[2].kill()
		c.start(2, current, 1, "plain")
		c.count()
	})
}

// wantRefused checks that the old release refuses the directory of n2, and an archive of it. It then removes the
// directory's mark, after which the contents must give an error.
func (c *counters) wantRefused(old, current, ofContents string) {
	c.t.Helper()
	for _, edition := range []string{"plain", "export", "recover"} {
		c.run(old, edition, "has format 4")
	}
	c.run(current, "export", "")
	c.run(current, "import", "")
	c.run(old, "import", "not an archive of this version")
	c.must(os.WriteFile(filepath.Join(c.dir, "n2", "node.json"), []byte(`{"format":2,"node_id":"n2","log":"wal"}`), 0o600))
	c.run(old, "export", ofContents)
}

// run runs an edition as n2 until it exits. It must succeed if wantError is empty.
func (c *counters) run(program, edition, wantError string) {
	c.t.Helper()
	c.runAs(2, program, edition, wantError)
}

func (c *counters) runAs(node int, program, edition, wantError string) {
	c.t.Helper()
	cmd := exec.Command(program, fmt.Sprint("n", node), c.peers, "1", edition)
	cmd.Dir = c.dir
	if out, err := cmd.CombinedOutput(); (err == nil) != (wantError == "") || !strings.Contains(string(out), wantError) {
		c.t.Fatalf("%s of %s: got %v and %q, want the error %q", edition, filepath.Base(program), err, out, wantError)
	}
}

func (c *counters) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
