package released_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/wait"
)

func TestReleasedLibraryWorksInARealMixedCluster(t *testing.T) {
	source, err := filepath.Abs("testdata/library")
	if err != nil {
		t.Fatal(err)
	}
	build := func(commit string, moreFiles ...string) string {
		return fixture.Require(t, func() (string, error) { return released.Build(t.TempDir(), commit, source+"/main.go", moreFiles...) })
	}
	withoutTimers := build("ef7ea87")
	last := build(released.Last.Commit, source+"/editions.go")
	current := filepath.Join(t.TempDir(), "current")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", current, source).CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", source, err, out)
	}
	t.Run("0.4.0", func(t *testing.T) { mixWithoutTimers(t, withoutTimers, current) })
	t.Run("the last release", func(t *testing.T) { mixWithTimers(t, last, current) })
	withoutBuilds := last
	if released.Last.Commit != lastWithoutBuilds {
		withoutBuilds = build(lastWithoutBuilds, source+"/editions.go")
	}
	t.Run("builds", func(t *testing.T) { mixWithoutBuilds(t, withoutBuilds, current) })
	t.Run("purge", func(t *testing.T) { mixWithoutPurge(t, withoutBuilds, current) })
	withoutFormats := last
	if released.Last.Commit != lastWithoutFormats {
		withoutFormats = build(lastWithoutFormats, source+"/editions.go")
	}
	t.Run("data formats", func(t *testing.T) { mixDataFormats(t, withoutFormats, current) })
}

// lastWithoutBuilds is release 0.8.0.
const lastWithoutBuilds = "cc63fb1"

// mixWithoutBuilds checks that no file mentions a build until the last node is upgraded, and that the old release can go on after
// a switch between two builds.
func mixWithoutBuilds(t *testing.T, old, current string) {
	t.Parallel()
	other := current + "-other"
	executable, err := os.ReadFile(current)
	assert.NoError(t, err)
	assert.NoError(t, os.WriteFile(other, append(executable, 0), 0o700)) // the same program with another hash

	c := startCounters(t, old, 2, "timers")
	c.roll(current, 2, "timers", 0)
	c.roll(other, 2, "timers", 1)
	c.until(0, "lead", true)
	c.count()
	c.until(1, "save", "saved")
	assert.Equal(t, "a file mentions a build beside the old node", c.stores(`"name":"`+hashOf(executable)), false)
	assert.Equal(t, "a file has the build in force beside the old node", c.stores(`"inForce"`), false)

	c.roll(current, 2, "timers", 2)
	wait.Until(t, "the build to be named", func() bool { return c.stores(`"name":"` + hashOf(executable)) })
	c.until(1, "lead", true)
	c.count()
	assert.Contains(t, c.log.String(), "switched builds")
	for i := range c.nodes {
		c.nodes[i].kill()
	}
	for i := range c.nodes {
		c.start(i, old, 2, "timers")
	}
	c.count()
}

// mixWithoutPurge checks that a purge waits for the last upgrade, and that release 0.8.0 can go on from purged files and expired results.
func mixWithoutPurge(t *testing.T, old, current string) {
	t.Parallel()
	c := startCounters(t, old, 2, "forgetful")
	c.sum++
	c.until(0, "key 0", c.sum)
	c.roll(current, 2, "forgetful", 0, 1)
	wait.Until(t, "a refusal", func() bool { return strings.Contains(c.ask(0, "purge"), "n2 runs an earlier release") })
	c.roll(current, 2, "forgetful", 2)
	c.until(0, "purge", "purged")
	assert.Equal(t, "a file has an expired result", c.stores("older than Config.KeyRetention"), true)
	assert.Equal(t, "a file has the first command", c.stores(`"body":"`), false)
	for i := range c.nodes {
		c.nodes[i].kill()
		c.start(i, old, 2, "forgetful")
		c.until(i, "lead", true)
		c.count()
	}
}

// hashOf returns the default name of an executable's build.
func hashOf(executable []byte) string { return fmt.Sprintf("%016x", xxhash.Sum64(executable)) }

// stores reports whether any file of the nodes has a text.
func (c *counters) stores(text string) (found bool) {
	assert.NoError(c.t, filepath.WalkDir(c.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var data []byte
			data, err = os.ReadFile(path)
			found = found || bytes.Contains(data, []byte(text))
		}
		if errors.Is(err, fs.ErrNotExist) { // the nodes are running
			return nil
		}
		return err
	}))
	return found
}

// mixWithTimers upgrades and rolls back a cluster whose releases both have timers and keys.
func mixWithTimers(t *testing.T, old, current string) {
	t.Parallel()
	for _, edition := range []string{"plain", "background"} {
		t.Run("upgrade and rollback of "+edition, func(t *testing.T) {
			t.Parallel()
			c := startCounters(t, old, 1, edition)
			c.roll(current, 1, edition, 0, 1, 2)
			c.roll(old, 1, edition, 0, 1, 2)
		})
	}
	t.Run("timers and keys", func(t *testing.T) {
		t.Parallel()
		c := startCounters(t, old, 2, "timers")
		results := map[string]int{} // of each command with a key
		// useBoth uses a new key and a timer through a node, and repeats all keys through every node.
		useBoth := func(i int) {
			key := fmt.Sprint("key ", len(results))
			c.sum++
			results[key] = c.sum
			c.until(i, key, c.sum)
			c.want(i, "timer", c.sum)
			c.sum++
			c.until(i, "read", c.sum)
			for j := range c.nodes {
				for key, result := range results {
					c.until(j, key, result)
				}
				c.until(j, "misuse key 0", true)
			}
			c.count()
		}
		useBoth(0)
		for _, program := range []string{current, old} {
			c.want(0, "later", c.sum)
			for i := range c.nodes {
				c.roll(program, 2, "timers", i)
				useBoth(i)
			}
			for i := range c.nodes {
				c.want(i, "pending", true)
			}
			c.want(0, "cancel", c.sum)
			c.want(1, "pending", false)
		}
	})
}

// mixWithoutTimers upgrades from the last release that had neither timers nor keys.
func mixWithoutTimers(t *testing.T, old, current string) {
	t.Parallel()
	for _, edition := range []string{"plain", "background"} {
		t.Run("upgrade and rollback of "+edition, func(t *testing.T) {
			t.Parallel()
			c := startCounters(t, old, 1, "plain")
			c.roll(current, 1, edition, 0, 1, 2)
			c.roll(old, 1, "plain", 0, 1, 2)
		})
	}
	for name, from := range map[string]int{"a higher version": 1, "the same version": 2} {
		t.Run("timers and keys with "+name, func(t *testing.T) {
			t.Parallel()
			c := startCounters(t, old, from, "plain")
			c.roll(current, 2, "timers", 0, 1)
			c.until(0, "lead", true)
			for verb, want := range map[string]string{"key": "keys", "timer": "before all members"} {
				if got := c.ask(0, verb); !strings.Contains(got, want) {
					t.Fatalf("a %s before the last upgrade: got %q, want an error with %q", verb, got, want)
				}
			}
			c.roll(old, from, "plain", 0)
			c.roll(current, 2, "timers", 0, 2)
			c.sum++
			for i := range c.nodes {
				c.until(i, "key", c.sum)
			}
			c.want(0, "timer", c.sum)
			c.sum++
			c.until(0, "read", c.sum)
			c.count()
		})
	}
}

// counters is a cluster of the program in testdata/library.
type counters struct {
	t          *testing.T
	dir, peers string
	nodes      [3]*counter
	log        logbuffer.Buffer
	sum        int // what each node should have
}

type counter struct {
	in   io.Writer
	out  logbuffer.Buffer
	kill func()
}

func startCounters(t *testing.T, program string, version int, edition string) *counters {
	t.Helper()
	c := newCounters(t)
	for i := range c.nodes {
		c.start(i, program, version, edition)
	}
	c.count()
	return c
}

func newCounters(t *testing.T) *counters {
	c := &counters{t: t, dir: t.TempDir(), peers: port.Addr(t) + "," + port.Addr(t) + "," + port.Addr(t)}
	t.Cleanup(func() {
		if t.Failed() || c.log.Contains("differ") || c.log.Contains("instead of a copy") {
			t.Errorf("want no failure and no warning of a difference; the nodes logged:\n%s", c.log.String())
		}
	})
	return c
}

func (c *counters) start(i int, program string, version int, edition string) {
	cmd := exec.Command(program, fmt.Sprint("n", i), c.peers, fmt.Sprint(version), edition)
	n := &counter{kill: func() { cmd.Process.Kill(); cmd.Wait() }}
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, &n.out, &c.log
	var err error
	if n.in, err = cmd.StdinPipe(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(n.kill)
	c.nodes[i] = n
}

// roll kills each of the nodes in turn. The next program finds a snapshot and later commands, and then leads.
func (c *counters) roll(program string, version int, edition string, nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		c.until(i, "save", "saved")
		c.count()
		c.nodes[i].kill()
		c.start(i, program, version, edition)
		c.until(i, "lead", true)
		c.count()
	}
}

// count adds through each node, and checks each node's own state.
func (c *counters) count() {
	c.t.Helper()
	for i := range c.nodes {
		c.sum++
		c.want(i, "add", c.sum)
		const burst = 100
		c.sum += burst
		c.want(i, "burst", burst)
	}
	for i := range c.nodes {
		c.want(i, "read", c.sum)
	}
}

func (c *counters) ask(i int, verb string) string {
	c.t.Helper()
	n := c.nodes[i]
	before := len(n.out.String())
	fmt.Fprintln(n.in, verb)
	wait.Until(c.t, "an answer to "+verb, func() bool { return strings.HasSuffix(n.out.String()[before:], "\n") })
	return strings.TrimSpace(n.out.String()[before:])
}

func (c *counters) want(i int, verb string, want any) {
	c.t.Helper()
	if got := c.ask(i, verb); got != fmt.Sprint(want) {
		c.t.Fatalf("%s on n%d: got %s, want %v", verb, i, got, want)
	}
}

func (c *counters) until(i int, verb string, want any) {
	c.t.Helper()
	wait.Until(c.t, fmt.Sprintf("%s on n%d to give %v", verb, i, want), func() bool { return c.ask(i, verb) == fmt.Sprint(want) })
}
