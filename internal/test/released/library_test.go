package released_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestReleasedLibraryWorksInARealMixedCluster(t *testing.T) {
	source, err := filepath.Abs("testdata/library")
	if err != nil {
		t.Fatal(err)
	}
	last := fixture.Require(t, func() (string, error) {
		return released.Build(t.TempDir(), released.Last.Commit, source+"/main.go", source+"/editions.go")
	})
	current := filepath.Join(t.TempDir(), "current")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", current, source).CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", source, err, out)
	}
	for name, test := range map[string]func(t *testing.T, old, current string){
		"upgrade and rollback": upgradeAndRollBack, "a new mixed cluster": foundMixed, "timers and keys": mixWithTimers,
		"builds": mixBuilds, "purge": mixWithPurge, "data format 1": upgradeFromFormat1, "a marked state": mixWithMarkedState,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, last, current)
		})
	}
}

func upgradeAndRollBack(t *testing.T, old, current string) {
	for _, edition := range []string{"plain", "background"} {
		c := startCounters(t, old, 1, edition)
		c.roll(current, 1, edition, 0, 1, 2)
		c.roll(old, 1, edition, 0, 1, 2)
		c.kill()
	}
}

// foundMixed lets each release found a cluster with the other one.
func foundMixed(t *testing.T, old, current string) {
	for _, programs := range [][]string{{old, current, current}, {current, old, old}} {
		c := newCounters(t)
		for i, program := range programs {
			c.start(i, program, 1, "plain")
		}
		for i := range c.nodes {
			c.until(i, "lead", true)
			c.count()
		}
		c.kill()
	}
}

// mixBuilds checks that the releases switch builds in both directions, and then have the same state.
func mixBuilds(t *testing.T, old, current string) {
	c := startCounters(t, old, 2, "timers")
	for _, program := range []string{current, old} {
		switches := strings.Count(c.log.String(), "switched builds")
		c.roll(program, 2, "timers", 0, 1, 2)
		assert.Equal(t, "whether the builds were switched", strings.Count(c.log.String(), "switched builds") > switches, true)
		assert.Equal(t, "a file has the new build", c.stores(`"name":"`+hashOf(assert.Must(os.ReadFile(program)))), true)
		c.until(0, "verify", len(c.nodes))
	}
}

// mixWithMarkedState checks that a node whose state has differed, and one of the last release, don't pass the leadership back and forth.
func mixWithMarkedState(t *testing.T, old, current string) {
	c := startCounters(t, current, 1, "plain")
	for i := range c.nodes {
		c.want(i, "close", "closed")
	}
	c.kill()
	assert.NoError(t, os.WriteFile(filepath.Join(c.dir, "n0", "state-differs"), nil, 0o600))
	c.start(0, current, 1, "plain")
	c.start(1, old, 1, "plain")
	c.until(1, "read", c.sum)
}

// mixWithPurge checks that a purge waits for the last upgrade, and that the last release can go on from purged files and expired results.
func mixWithPurge(t *testing.T, old, current string) {
	c := startCounters(t, old, 2, "forgetful")
	c.sum++
	c.until(0, "key 0", c.sum)
	c.roll(current, 2, "forgetful", 0, 1)
	assert.Contains(t, c.ask(0, "purge"), "nothing was purged", "n2")
	c.roll(current, 2, "forgetful", 2)
	c.until(0, "purge", "purged")
	assert.Equal(t, "a file has an expired result", c.stores("older than Config.KeyRetention"), true)
	assert.Equal(t, "a file has the first command", c.stores(`"body":"`), false)
	c.roll(old, 2, "forgetful", 0, 1, 2)
}

// upgradeFromFormat1 checks that a rolling upgrade fails at its first node, which can go back, and that a full stop works with one
// node down. The last release can read the result.
func upgradeFromFormat1(t *testing.T, old, current string) {
	c := startCounters(t, old, 2, "format1")
	c.sum++
	first := c.sum
	c.until(0, "key 0", first)
	c.want(0, "later", c.sum)
	c.count()

	c.nodes[0].kill()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	refused := exec.CommandContext(ctx, current, "n0", c.peers, "2", "timers")
	refused.Dir = c.dir
	out, _ := refused.CombinedOutput()
	assert.Contains(t, string(out), "still writes data format 1", "stop all nodes")
	c.start(0, old, 2, "format1")
	c.count()
	assert.Equal(t, "a file has data format 2", c.stores(`"data_format":2`), false)

	for i := range c.nodes {
		c.want(i, "close", "closed")
	}
	c.kill()
	c.start(0, current, 2, "timers")
	c.start(1, current, 2, "timers")
	c.until(0, "key 0", first)
	assert.Equal(t, "a file has data format 2 after the full stop", c.stores(`"data_format":2`), true)
	c.start(2, current, 2, "timers")
	c.count()
	c.roll(old, 2, "timers", 0, 1, 2)
	c.until(2, "key 0", first)
	c.want(2, "pending", true)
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

// mixWithTimers uses timers and keys at each step of an upgrade and a rollback.
func mixWithTimers(t *testing.T, old, current string) {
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
}

// counters is a cluster of the program in testdata/library.
type counters struct {
	t          *testing.T
	dir, peers string
	nodes      [3]*counter
	log        testutil.LogBuffer
	sum        int // what each node should have
}

type counter struct {
	in   io.Writer
	out  testutil.LogBuffer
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
	c := &counters{t: t, dir: t.TempDir(), peers: netutil.ReserveAddr(t) + "," + netutil.ReserveAddr(t) + "," + netutil.ReserveAddr(t)}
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

func (c *counters) kill() {
	for _, n := range c.nodes {
		n.kill()
	}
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
	testutil.WaitUntil(c.t, "an answer to "+verb, func() bool { return strings.HasSuffix(n.out.String()[before:], "\n") })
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
	testutil.WaitUntil(c.t, fmt.Sprintf("%s on n%d to give %v", verb, i, want), func() bool { return c.ask(i, verb) == fmt.Sprint(want) })
}
